//! A sample of the sweep. `./x sweep` runs all of it.

use tests_sweep::Sample;

fn check(part: &str, one_in: u64, cases_min: usize) {
    let report = tests_sweep::run(part, &Sample { seed: 1, one_in, only: String::new() });
    assert!(report.is_clean(), "{report}\nagain: ./x sweep {part} --only 'CASE'");
    assert!(report.cases >= cases_min && report.accepted > cases_min / 20, "{report}");
}

#[test]
fn no_value_of_a_field_panics() {
    check("fields", 60, 5000);
}

#[test]
fn no_parameter_or_header_panics() {
    check("requests", 30, 20_000);
}

#[test]
fn ten_times_the_items_cost_about_ten_times() {
    check("growth", 16, 100);
}

#[test]
fn unrelated_objects_do_not_raise_the_cost_of_an_event() {
    let report = tests_sweep::unrelated::run("unrelated_objects_do_not_raise_the_cost_of_an_event");
    assert!(report.is_clean(), "{report}");
}
