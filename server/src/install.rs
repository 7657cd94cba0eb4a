//! `ottla install-tools`: Kafka's directory as its archive has it, `bin` and `config`.

use std::collections::BTreeSet;
use std::fs::OpenOptions;
use std::io::{self, ErrorKind, Write as _};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use ottla_base::tree::IntoTree as _;

use crate::output::{print_failure, print_success};
use crate::{parts, scripts, tools};

/// The names and contents of the files in `config`.
const FILES: [(&str, &str); 12] = [
    (
        "connect-distributed.properties",
        include_str!("../deploy/config/connect-distributed.properties"),
    ),
    (
        "connect-file-sink.properties",
        include_str!("../deploy/config/connect-file-sink.properties"),
    ),
    (
        "connect-file-source.properties",
        include_str!("../deploy/config/connect-file-source.properties"),
    ),
    (
        "connect-mirror-maker.properties",
        include_str!("../deploy/config/connect-mirror-maker.properties"),
    ),
    (
        "connect-standalone.properties",
        include_str!("../deploy/config/connect-standalone.properties"),
    ),
    (
        "consumer.properties",
        include_str!("../deploy/config/consumer.properties"),
    ),
    (
        "ksql-server.properties",
        include_str!("../deploy/config/ksql-server.properties"),
    ),
    (
        "lake.properties",
        include_str!("../deploy/config/lake.properties"),
    ),
    (
        "producer.properties",
        include_str!("../deploy/config/producer.properties"),
    ),
    (
        "schema-registry.properties",
        include_str!("../deploy/config/schema-registry.properties"),
    ),
    (
        "server.properties",
        include_str!("../deploy/config/server.properties"),
    ),
    (
        "zookeeper.properties",
        include_str!("../deploy/config/zookeeper.properties"),
    ),
];

/// Runs `ottla install-tools DIR`.
pub(crate) fn run_command(arguments: &[String]) -> ExitCode {
    match arguments {
        [directory] if !directory.starts_with('-') => run(Path::new(directory)),
        _ => print_failure("USAGE: ottla install-tools DIR"),
    }
}

/// Runs `ottla install-tools`, which lays out `directory` like a Kafka installation: the scripts in
/// `bin`, linked to this binary, and the configuration files in `config`.
pub fn run(directory: &Path) -> ExitCode {
    let laid_out = this_binary().and_then(|binary| {
        let scripts = link_scripts(&binary, &directory.join("bin"))?;
        write_files(&directory.join("config"))?;
        Ok(scripts)
    });
    let shown = directory.display();
    match laid_out {
        Ok(scripts) => print_success(&format!(
            "{scripts} tools in {shown}/bin, their files in {shown}/config\n"
        )),
        Err(error) => print_failure(&format!("{shown}: {error}")),
    }
}

/// Returns the path of this program. Falls back to `argv[0]`, because `/proc` is not mounted during
/// an image build.
fn this_binary() -> io::Result<PathBuf> {
    std::env::current_exe().or_else(|error| {
        let called = std::env::args_os().next().map(PathBuf::from);
        called.filter(|path| path.is_absolute()).ok_or(error)
    })
}

/// Creates links to `binary` in `bin` for `jps` and each of Kafka's scripts, and returns the number
/// of tools. A script is linked both with `.sh` and, as Confluent does, without. Existing links are
/// replaced, but other files are not.
fn link_scripts(binary: &Path, bin: &Path) -> io::Result<usize> {
    std::fs::create_dir_all(bin)?;
    // These are too general as names of programs on the path.
    let of_parts = parts::commands()
        .map(|command| command.name)
        .filter(|name| !["sql", "lake", "migrate"].contains(name));
    let scripts: BTreeSet<&str> = tools::all_names()
        .chain(scripts::SCRIPTS)
        .chain([scripts::SECURITY_MIGRATION])
        .chain(of_parts)
        .into_set();
    let names = scripts
        .iter()
        .flat_map(|name| [format!("{name}.sh"), (*name).to_owned()]);

    for name in names.chain([scripts::JPS.to_owned()]) {
        let link = bin.join(name);
        if link
            .symlink_metadata()
            .is_ok_and(|there| there.is_symlink())
        {
            std::fs::remove_file(&link)?;
        }
        std::os::unix::fs::symlink(binary, &link)?;
    }
    Ok(scripts.len() + 1)
}

/// Writes the sample configuration files. Existing ones are kept, since they may have been edited.
fn write_files(config: &Path) -> io::Result<()> {
    std::fs::create_dir_all(config)?;
    for (name, text) in FILES {
        match OpenOptions::new()
            .write(true)
            .create_new(true)
            .open(config.join(name))
        {
            Ok(mut file) => file.write_all(text.as_bytes())?,
            Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_are_renewed_and_what_was_edited_stays() {
        let directory = tempfile::tempdir().expect("directory");
        let bin = directory.path().join("bin");
        let config = directory.path().join("config");
        let binary = Path::new("/usr/bin/ottla");
        let other = Path::new("/opt/ottla");
        assert_eq!(
            link_scripts(other, &bin).expect("made"),
            link_scripts(binary, &bin).expect("made again")
        );

        for name in [
            "kafka-configs.sh",
            "kafka-configs",
            "kafka-server-start.sh",
            "connect-standalone.sh",
            "jps",
        ] {
            assert_eq!(std::fs::read_link(bin.join(name)).expect("a link"), binary);
        }

        let link = bin.join("kafka-configs.sh");
        std::fs::remove_file(&link).expect("removed");
        std::fs::write(&link, "a script").expect("written");
        assert!(link_scripts(binary, &bin).is_err(), "what is no link stays");

        write_files(&config).expect("written");
        std::fs::write(config.join("server.properties"), "broker.id=7\n").expect("edited");
        write_files(&config).expect("written again");
        assert_eq!(
            std::fs::read_to_string(config.join("server.properties")).expect("text"),
            "broker.id=7\n"
        );
        assert!(config.join("zookeeper.properties").exists());
    }
}
