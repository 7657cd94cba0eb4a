//! The files of `tests/language`, in the format of sqllogictest, each in one session of psql.
//!
//! `PRODUCE name (columns)` with lines of JSON fills an undeclared topic, or PostgreSQL's table.

use std::io::{BufRead as _, BufReader, Error, Lines, Write as _};
use std::process::{Child, ChildStdout, Stdio};

use ottla_tests::databases::{DATABASE, PASSWORD, Postgres, USER};
use ottla_tests::part::Part;
use ottla_tests::peer::{Peer, chosen, free_ports};
use ottla_tests::program::command;
use sqllogictest::{DB, DBOutput, DefaultColumnType, Runner};

use crate::site::{QUICK, Site};

const IN_BOTH: &[&str] = &["everyday", "postgres", "times", "objects"];

#[test]
#[ignore = "needs SQL's clients, or takes long"]
fn the_dialect_postgres_gives_the_results_of_its_files() {
    play_on_server("postgres", &[IN_BOTH, &["catalog", "sessions"]].concat());
}

#[test]
#[ignore = "needs SQL's clients, or takes long"]
fn postgresql_gives_the_same_results() {
    let postgres = Postgres::start();
    play(postgres.port(), None, IN_BOTH);
}

#[test]
#[ignore = "needs SQL's clients, or takes long"]
fn the_dialect_ksql_gives_the_results_of_its_files() {
    play_on_server("ksql", &["statements", "undeclared", "sessions"]);
}

fn play_on_server(dialect: &str, files: &[&str]) {
    for kind in chosen() {
        let peer = Peer::start(kind, QUICK);
        let [port] = free_ports();
        let site = Site::new(peer.bootstrap());
        let registry = Part::start(
            &["schema-registry-start"],
            &[("kafkastore.bootstrap.servers", &site.bootstrap)],
        );
        let connect = Part::start(
            &["connect-distributed"],
            &[("bootstrap.servers", &site.bootstrap)],
        );
        let keys = [
            ("ottla.sql.postgres.listener", &*format!("127.0.0.1:{port}")),
            ("ottla.sql.postgres.dialect", dialect),
            ("ottla.sql.query.memory.bytes", "4000000"),
            ("ksql.schema.registry.url", &registry.url),
            ("ksql.connect.url", &connect.url),
        ];
        let _server = site.server("default_", &keys);
        play(port, Some(&site), files);
    }
}

fn play(port: u16, site: Option<&Site>, files: &[&str]) {
    for file in files {
        let mut runner = Runner::new(|| async { Psql::start(port, site) });
        runner.add_label(if site.is_some() {
            "ottla"
        } else {
            "postgresql"
        });
        let path = format!("tests/language/{file}.slt");
        runner
            .run_file(path)
            .unwrap_or_else(|error| panic!("{}", error.display(false)));
    }
}

struct Psql<'a> {
    child: Child,
    lines: Lines<BufReader<ChildStdout>>,
    site: Option<&'a Site>,
}

impl<'a> Psql<'a> {
    fn start(port: u16, site: Option<&'a Site>) -> Result<Self, Error> {
        let url = format!("postgresql://{USER}:{PASSWORD}@127.0.0.1:{port}/{DATABASE}");
        let mut psql = command(&["psql", "-XqAt", "-Pnull=NULL", &url]);
        psql.envs([
            ("PGCLIENTENCODING", "UTF8"),
            ("PGTZ", "UTC"),
            ("LC_ALL", "C"),
        ]);

        let mut child = psql
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()?;
        Ok(Self {
            lines: BufReader::new(child.stdout.take().unwrap()).lines(),
            child,
            site,
        })
    }

    fn until(&mut self, mark: &str) -> Vec<String> {
        self.lines
            .by_ref()
            .map(Result::unwrap)
            .take_while(|line| line != mark)
            .collect()
    }
}

impl DB for Psql<'_> {
    type Error = Error;
    type ColumnType = DefaultColumnType;

    fn run(&mut self, sql: &str) -> Result<DBOutput<DefaultColumnType>, Error> {
        if let Some((table, records)) = sql
            .strip_prefix("PRODUCE ")
            .and_then(|it| it.split_once('\n'))
        {
            let name = table.split(' ').next().unwrap();
            let records = Vec::from_iter(records.lines());
            let Some(site) = self.site else {
                let rows = format!(
                    "json_populate_recordset(NULL::{name}, $$[{}]$$)",
                    records.join(",")
                );
                return self.run(&format!(
                    "CREATE TABLE {table}; INSERT INTO {name} SELECT * FROM {rows}"
                ));
            };
            site.topic(name, 1, &records);
            return Ok(DBOutput::StatementComplete(0));
        }

        let report = r"\echo <rows> \echo :LAST_ERROR_SQLSTATE :LAST_ERROR_MESSAGE \echo <error>";
        writeln!(
            self.child.stdin.as_ref().unwrap(),
            "\\set LAST_ERROR_SQLSTATE ok\n{sql}\n;\n{report}"
        )?;

        let rows = self
            .until("<rows>")
            .into_iter()
            .map(|row| vec![row])
            .collect();
        match self.until("<error>").join("\n") {
            state if state.starts_with("ok") => Ok(DBOutput::Rows {
                types: Vec::new(),
                rows,
            }),
            error => Err(Error::other(error)),
        }
    }
}

impl Drop for Psql<'_> {
    fn drop(&mut self) {
        _ = self.child.wait();
    }
}
