//! The files that clients expect a registry to know, and so don't register. The parser brings those
//! of `google/protobuf`.

/// The text of such a file.
pub fn text(name: &str) -> Option<String> {
    let (package, types) = match name.strip_suffix(".proto")? {
        "confluent/meta" => {
            let meta = message(
                "Meta",
                "string doc|map<string, string> params|repeated string tags|repeated Rule rules",
            );
            ("confluent", meta + &message("Rule", "string name|string doc|string expr|string sql"))
        }
        "confluent/type/variant" => {
            ("confluent.type", message("Variant", "bytes metadata|bytes value"))
        }
        // Python's client has it in a folder of another name.
        "confluent/type/decimal" | "confluent/types/decimal" => {
            ("confluent.type", message("Decimal", "bytes value|uint32 precision|int32 scale"))
        }
        other => ("google.type", of_google(other.strip_prefix("google/type/")?)?),
    };
    Some(format!("syntax = 'proto3'; package {package}; {types}"))
}

/// The same with the options that it declares. No record needs those, and they take long to parse.
pub fn with_options(name: &str) -> Option<String> {
    let mut text = text(name)?;
    if name == "confluent/meta.proto" {
        text.push_str("import 'google/protobuf/descriptor.proto';");
        let places = [
            ("File", "file"),
            ("Message", "message"),
            ("Field", "field"),
            ("Enum", "enum"),
            ("EnumValue", "enum_value"),
        ];
        let extend = |(place, name)| {
            format!("extend google.protobuf.{place}Options {{ Meta {name}_meta = 1088; }}")
        };
        text.extend(places.map(extend));
    }
    Some(text)
}

fn of_google(name: &str) -> Option<String> {
    const DATE: &str = "int32 year|int32 month|int32 day";
    const TIME: &str = "int32 hours|int32 minutes|int32 seconds|int32 nanos";
    let import = |file: &str| format!("import 'google/protobuf/{file}.proto';");
    Some(match name {
        "calendar_period" => symbols(
            "CalendarPeriod",
            "CALENDAR_PERIOD_UNSPECIFIED|DAY|WEEK|FORTNIGHT|MONTH|QUARTER|HALF|YEAR",
        ),
        "color" => {
            import("wrappers")
                + &message("Color", "float red|float green|float blue|protobuf.FloatValue alpha")
        }
        "date" => message("Date", DATE),
        "datetime" => format!(
            "{} {} message DateTime {{ {} {} oneof time_offset {{ {} }} }}",
            import("duration"),
            message("TimeZone", "string id|string version"),
            numbered(1, DATE),
            numbered(4, TIME),
            numbered(8, "protobuf.Duration utc_offset|TimeZone time_zone")
        ),
        "dayofweek" => symbols(
            "DayOfWeek",
            "DAY_OF_WEEK_UNSPECIFIED|MONDAY|TUESDAY|WEDNESDAY|THURSDAY|FRIDAY|SATURDAY|SUNDAY",
        ),
        "decimal" => message("Decimal", "string value"),
        "expr" => {
            message("Expr", "string expression|string title|string description|string location")
        }
        "fraction" => message("Fraction", "int64 numerator|int64 denominator"),
        "interval" => {
            import("timestamp")
                + &message("Interval", "protobuf.Timestamp start_time|protobuf.Timestamp end_time")
        }
        "latlng" => message("LatLng", "double latitude|double longitude"),
        "localized_text" => message("LocalizedText", "string text|string language_code"),
        "money" => message("Money", "string currency_code|int64 units|int32 nanos"),
        "month" => symbols(
            "Month",
            "MONTH_UNSPECIFIED|JANUARY|FEBRUARY|MARCH|APRIL|MAY|JUNE|JULY|AUGUST|SEPTEMBER|OCTOBER|NOVEMBER|DECEMBER",
        ),
        "phone_number" => format!(
            "message PhoneNumber {{ {} oneof kind {{ {} }} {} }}",
            message("ShortCode", "string region_code|string number"),
            numbered(1, "string e164_number|ShortCode short_code"),
            numbered(3, "string extension")
        ),
        "postal_address" => message(
            "PostalAddress",
            "int32 revision|string region_code|string language_code|string postal_code|string \
             sorting_code|string administrative_area|string locality|string sublocality|repeated \
             string address_lines|repeated string recipients|string organization",
        ),
        "quaternion" => message("Quaternion", "double x|double y|double z|double w"),
        "timeofday" => message("TimeOfDay", TIME),
        _ => return None,
    })
}

fn message(name: &str, fields: &str) -> String {
    format!("message {name} {{ {} }}", numbered(1, fields))
}

fn symbols(name: &str, symbols: &str) -> String {
    format!("enum {name} {{ {} }}", numbered(0, symbols))
}

/// Gives consecutive numbers to the items between the bars.
fn numbered(first: u32, items: &str) -> String {
    items.split('|').zip(first..).map(|(item, number)| format!("{item} = {number};")).collect()
}
