//! Small worlds for what a simulated cluster doesn't meet: each is played from a seed, and says
//! what broke.

pub mod decay;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decay_loses_nothing_unnoticed() {
        let failed: Vec<String> = (0..400)
            .filter_map(|seed| {
                decay::play(&mut fastrand::Rng::with_seed(seed))
                    .err()
                    .map(|failure| format!("seed {seed}: {failure}"))
            })
            .collect();
        assert!(failed.is_empty(), "{} of 400: {}", failed.len(), failed.join("\n"));
    }
}
