//! Runs the saved regressions and a few seeds. `cargo sim` searches many more.

use std::fs;
use std::path::Path;

use clap::ValueEnum as _;
use sim::known::Known;
use sim::run::run;
use sim::scenario::Scenario;

fn assert_no_violation(scenario: &Scenario) {
    sim::panics::watch();
    let (report, options) = (run(scenario, None), &scenario.options);
    if let Some(violation) = report.violation {
        panic!("{violation}\nreplay: cargo sim {options}");
    }
    assert!(report.history.iter().any(|it| !it.is_unknown()), "no reply in {options}");
}

#[test]
fn saved_regressions_stay_fixed() {
    let files = fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/regressions")).unwrap();
    let files: Vec<_> = files.map(|file| file.unwrap().path()).collect();
    assert!(!files.is_empty());
    files.iter().for_each(|file| assert_no_violation(&Scenario::of_file(file).unwrap()));
}

/// When an issue is mended, remove it from `Known`, and move its file to the regressions.
#[test]
fn each_known_issue_still_shows() {
    sim::panics::watch();
    for known in Known::value_variants() {
        let file = format!("{}/known/{known}.toml", env!("CARGO_MANIFEST_DIR"));
        let report = run(&Scenario::of_file(Path::new(&file)).unwrap(), None);
        assert_eq!(report.violation, None, "{file}");
        assert!(report.expected.iter().any(|(it, _)| it == known), "{file}: {:?}", report.expected);
    }
}

#[test]
fn a_few_seeds_break_no_guarantee() {
    for seed in 0..3 {
        assert_no_violation(&Scenario::of_seed(seed));
        assert_no_violation(&Scenario::of_seed(seed + 3).through_agent());
        assert_no_violation(&Scenario::of_seed_with_moves(seed));
    }
}
