//! [`Output`]: JSON text that stays within the limits while it is written.

use crate::error::Result;
use crate::{Decoded, Forms, limits};
use base64::prelude::{BASE64_STANDARD, Engine};
use serde::Serialize;

pub struct Output {
    pub bytes: Vec<u8>,
    pub is_complete: bool,
    pub forms: Forms,
    level: usize,
}

impl Output {
    pub fn for_data(data: &[u8], forms: Forms) -> Output {
        Output { bytes: Vec::with_capacity(data.len() + 512), is_complete: true, forms, level: 0 }
    }

    pub fn open(&mut self, bracket: u8) -> Result<()> {
        self.level = limits::deeper(self.level)?;
        self.bytes.push(bracket);
        Ok(())
    }

    pub fn close(&mut self, bracket: u8) {
        self.level -= 1;
        self.bytes.push(bracket);
    }

    /// Begins an item of an array.
    pub fn item(&mut self) -> Result<()> {
        if !matches!(self.bytes.last(), Some(b'[' | b'{')) {
            self.bytes.push(b',');
        }
        limits::check_json(self.bytes.len())
    }

    /// Begins a member of an object.
    pub fn member(&mut self, name: &str) -> Result<()> {
        self.item()?;
        self.scalar(name);
        self.bytes.push(b':');
        Ok(())
    }

    /// Repeats the value that began at `from` under a field's former name. That is only for the top
    /// level, where queries and exports have it as a column.
    pub fn repeat_as(&mut self, former: Option<&str>, from: usize) -> Result<()> {
        if let Some(name) = former
            && self.level == 1
        {
            let value = from..self.bytes.len();
            self.member(name)?;
            self.bytes.extend_from_within(value);
        }
        Ok(())
    }

    /// Writes the members that a newer version has added, each a name and its JSON.
    pub fn added(&mut self, members: &[(String, String)]) -> Result<()> {
        members.iter().try_for_each(|(name, json)| self.member(name).map(|()| self.raw(json)))
    }

    pub fn raw(&mut self, json: &str) {
        self.bytes.extend_from_slice(json.as_bytes());
    }

    /// Writes a string, a boolean or an integer.
    pub fn scalar(&mut self, value: impl Serialize) {
        serde_json::to_writer(&mut self.bytes, &value).expect("a vector takes any scalar");
    }

    /// Writes the fewest digits that tell the number apart from others of its type.
    pub fn float(&mut self, number: impl Serialize + Into<f64> + Copy) {
        match number.into() {
            f64::INFINITY => self.scalar("Infinity"),
            f64::NEG_INFINITY => self.scalar("-Infinity"),
            wide if wide.is_nan() => self.scalar("NaN"),
            wide if self.forms.has_exact_floats
                && wide.abs() >= f64::from(1 << f32::MANTISSA_DIGITS) =>
            {
                self.scalar(wide)
            }
            _ => self.scalar(number),
        }
    }

    pub fn base64(&mut self, bytes: &[u8]) {
        self.scalar(BASE64_STANDARD.encode(bytes));
    }

    pub fn finish(self, message: Option<String>) -> Result<Decoded> {
        limits::check_json(self.bytes.len())?;
        Ok(Decoded { json: self.bytes, message, also_fits: None, is_complete: self.is_complete })
    }
}
