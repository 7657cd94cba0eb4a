//! The manual's first example, as it is printed.

use std::path::Path;

use ottla_tests::part::eventually;
use ottla_tests::peer::configured::{Folder, own};
use ottla_tests::peer::{Supervised, free_ports};
use ottla_tests::program::{command, run};

#[test]
fn the_first_example_copies_a_file() {
    let page = std::fs::read_to_string(ottla_tests::root().join("docs/connect.md")).unwrap();
    let example = page.split("```").nth(1).unwrap().replace("\\\n", "");
    let example = example.strip_prefix("sh\nottla install-tools kafka && cd kafka\n").unwrap();
    let (folder, [kafka, zookeeper, rest]) = (Folder::create(), free_ports());
    run(own(&["install-tools", &folder.path("kafka")])).ok();
    // Only ports and directories are changed.
    let (no_page, rest) = ("ottla.http.listeners=", format!("listeners=http://127.0.0.1:{rest}"));
    for (name, more) in [("zookeeper", no_page), ("server", no_page), ("connect-standalone", &rest)] {
        let file = format!("kafka/config/{name}.properties");
        let text = folder.read(&file).replace(":2181\n", &format!(":{zookeeper}\n"));
        let text =
            text.replace("=2181\n", &format!("={zookeeper}\n")).replace(":9092\n", &format!(":{kafka}\n"));
        folder.write(&file, &(text.replace("/tmp/", "") + more));
    }
    let start = |line: &str| {
        // A daemon would outlive the test.
        let mut shell = command(&["sh", "-c", &format!("exec {}", line.replace(" -daemon", ""))]);
        shell.current_dir(folder.path("kafka"));
        Supervised::start(&shell, Path::new(&folder.path("output")), false)
    };
    let _processes: Vec<_> = example.lines().map(start).collect();
    eventually("the lines are copied", || (folder.read("kafka/test.sink.txt") == "foo\nbar\n").then_some(()));
}
