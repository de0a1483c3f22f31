//! The parts that tests with random stories have in common.

use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::RngSeed;

/// The name of a member by its number.
pub fn name(number: usize) -> String {
    format!("m{number:02}")
}

/// v2 to v4, and two of which no pod ever becomes ready.
pub fn image(number: u8) -> String {
    if number > 4 { format!("bad{number}") } else { format!("v{number}") }
}

/// The configuration for so many cases, the same in every run, so that a change is judged by what it changes. With
/// `PROPTEST_CASES` above its default of 256 there are more in proportion, and new ones each time: that is how to look
/// for the next bug.
pub fn config(cases: u32) -> ProptestConfig {
    let default = ProptestConfig::default();
    let rng_seed = if default.cases == 256 { RngSeed::Fixed(0x5eed) } else { default.rng_seed };
    ProptestConfig { cases: cases * default.cases / 256, failure_persistence: None, rng_seed, ..default }
}

/// One of these values for a field of the specification.
pub fn one_of(values: Vec<Option<&'static str>>) -> impl Strategy<Value = Option<String>> {
    select(values).prop_map(|value| value.map(str::to_owned))
}
