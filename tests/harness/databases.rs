//! PostgreSQL, MariaDB, MySQL and an S3 server on loopback. Each ends with its value.
//!
//! The databases listen on TCP for [`USER`] with [`PASSWORD`], who may do anything, and have the
//! empty database [`DATABASE`].

use std::fs;
use std::net::{Ipv4Addr, TcpStream};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;

use crate::part::{self, PATIENCE, eventually};
use crate::peer::{Supervised, discard, free_ports, new_directory};
use crate::program::{command, run, run_with};

pub const USER: &str = "tester";
pub const PASSWORD: &str = "s3cret-of-tests";
pub const DATABASE: &str = "shop";
/// The clocks of MariaDB and MySQL are those of New York, where an hour occurs twice.
const ZONE: &str = "EST5EDT,M3.2.0,M11.1.0";

/// A server's process, port and folder.
#[derive(Debug)]
struct Server {
    port: u16,
    directory: PathBuf,
    process: Option<Supervised>,
}

impl Server {
    fn new() -> Self {
        let [port] = free_ports();
        let directory = new_directory();
        // PostgreSQL writes here as another user if the tests run as root.
        fs::set_permissions(&directory, fs::Permissions::from_mode(0o777))
            .expect("the folder is ours");
        Self {
            port,
            directory,
            process: None,
        }
    }

    fn path(&self, name: &str) -> String {
        self.directory.join(name).display().to_string()
    }

    fn start(&mut self, mut command: Command, is_ready: impl Fn() -> bool) {
        command.current_dir(&self.directory);
        let process = self.process.insert(Supervised::start(
            &command,
            &self.directory.join("output"),
            false,
        ));
        eventually("the server is ready", || {
            assert!(process.runs(), "{command:?} has ended");
            is_ready().then_some(())
        });
    }

    fn stop(&mut self, signal: &str) {
        if let Some(process) = self.process.take() {
            process.signal(signal);
            eventually("the server has ended", || (!process.runs()).then_some(()));
        }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.process = None;
        if thread::panicking() {
            let output = fs::read(self.directory.join("output")).unwrap_or_default();
            let output = String::from_utf8_lossy(&output);
            let lines: Vec<&str> = output.lines().collect();
            eprintln!(
                "port {} last said:\n{}",
                self.port,
                lines[lines.len().saturating_sub(20)..].join("\n")
            );
        }
        discard(&self.directory);
    }
}

/// PostgreSQL with `wal_level=logical` and logins by SCRAM.
#[derive(Debug)]
pub struct Postgres(Server);

impl Postgres {
    pub fn start() -> Self {
        let mut postgres = Self(Server::new());
        fs::write(postgres.0.path("password"), PASSWORD).expect("the folder can be written");
        let mut initdb = postgres.program("initdb");
        initdb.args([
            "-D",
            "data",
            "-U",
            USER,
            "--pwfile=password",
            "--auth=scram-sha-256",
        ]);
        initdb.args(["--encoding=UTF8", "--no-locale", "--no-sync"]);
        run(initdb).ok();
        postgres.restart();
        postgres.sql_in("postgres", &format!("CREATE DATABASE {DATABASE}"));
        postgres
    }

    /// Stops the server at once if it runs, as a crash does, and starts it on the same data.
    pub fn restart(&mut self) {
        self.stop();
        let port = self.port().to_string();
        let mut server = self.program("postgres");
        server.args(["-D", "data", "-h", "127.0.0.1", "-p", &port, "-k", ""]);
        let settings = [
            "wal_level=logical",
            "fsync=off",
            "max_replication_slots=32",
            "max_wal_senders=32",
        ];
        server.args(settings.iter().flat_map(|setting| ["-c", setting]));

        let is_ready = postgres_programs().join("pg_isready").display().to_string();
        self.0.start(server, || {
            run(command(&[&is_ready, "-h", "127.0.0.1", "-p", &port])).code == Some(0)
        });
    }

    pub fn stop(&mut self) {
        self.0.stop("-QUIT");
    }

    pub fn port(&self) -> u16 {
        self.0.port
    }

    /// The folder that has the server's files in `data`.
    pub fn directory(&self) -> &Path {
        &self.0.directory
    }

    /// The JDBC URL of a database, without user and password.
    pub fn url(&self, database: &str) -> String {
        format!("jdbc:postgresql://127.0.0.1:{}/{database}", self.port())
    }

    /// Runs statements in [`DATABASE`]. Rows come one on a line, with `|` between the columns.
    #[track_caller]
    pub fn sql(&self, statements: &str) -> String {
        self.sql_in(DATABASE, statements)
    }

    #[track_caller]
    pub fn sql_in(&self, database: &str, statements: &str) -> String {
        let mut psql = Command::new(postgres_programs().join("psql"));
        psql.args([
            "-h",
            "127.0.0.1",
            "-p",
            &self.port().to_string(),
            "-U",
            USER,
            "-d",
            database,
        ]);
        psql.args(["-XqAt", "-v", "ON_ERROR_STOP=1"]);
        psql.envs([
            ("PGPASSWORD", PASSWORD),
            ("PGCLIENTENCODING", "UTF8"),
            ("PGTZ", "UTC"),
        ]);
        run_with(psql, statements)
            .ok()
            .trim_end_matches('\n')
            .to_owned()
    }

    /// PostgreSQL refuses to run as root.
    fn program(&self, name: &str) -> Command {
        let program = postgres_programs().join(name).display().to_string();
        let is_root = self
            .0
            .directory
            .metadata()
            .is_ok_and(|folder| folder.uid() == 0);
        let mut program = if is_root {
            command(&[
                "setpriv",
                "--reuid=postgres",
                "--regid=postgres",
                "--clear-groups",
                &program,
            ])
        } else {
            command(&[&program])
        };
        program.current_dir(&self.0.directory);
        program
    }
}

impl Drop for Postgres {
    /// SIGKILL would leave its shared memory behind.
    fn drop(&mut self) {
        if let Some(process) = self.0.process.take() {
            process.signal("-QUIT");
            process.terminate(PATIENCE);
        }
    }
}

/// Debian keeps the programs of each release in a folder of their own, which no PATH has.
fn postgres_programs() -> PathBuf {
    let releases = fs::read_dir("/usr/lib/postgresql")
        .into_iter()
        .flatten()
        .flatten();
    folder_with("initdb", releases.map(|release| release.path().join("bin")))
}

/// The folder of a program that is on the PATH, or else in one of `others`. A link is followed,
/// since the programs that belong to it need not be linked too.
fn folder_with(program: &str, others: impl IntoIterator<Item = PathBuf>) -> PathBuf {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let mut places = std::env::split_paths(&path)
        .chain(others)
        .map(|folder| folder.join(program));
    let mut found = places
        .find_map(|place| place.canonicalize().ok())
        .unwrap_or_else(|| panic!("{program} is not on the PATH"));
    found.pop();
    found
}

/// MariaDB with a binary log of rows.
#[derive(Debug)]
pub struct MariaDb(Server);

impl MariaDb {
    pub fn start() -> Self {
        let mut mariadb = Self(Server::new());
        let mut install = mariadb.program("mariadb-install-db");
        install.args(["--skip-test-db", "--auth-root-authentication-method=normal"]);
        run(install).ok();
        let statements = format!(
            "CREATE DATABASE IF NOT EXISTS {DATABASE};\n\
             GRANT ALL ON *.* TO {USER}@'%' IDENTIFIED BY '{PASSWORD}' WITH GRANT OPTION;\n"
        );
        fs::write(mariadb.0.path("init.sql"), statements).expect("the folder can be written");
        mariadb.restart();
        mariadb
    }

    /// Kills the server if it runs, and starts it on the same data.
    pub fn restart(&mut self) {
        self.restart_with(&[]);
    }

    /// Restarts the server on the same data, with additional options.
    pub fn restart_with(&mut self, options: &[&str]) {
        self.stop();
        let folder = folder_with("mariadbd", ["/usr/sbin".into()]);
        let mut server = self.program(&format!("{}/mariadbd", folder.display()));
        server.args(options).env("TZ", ZONE);
        server.args([
            "--bind-address=127.0.0.1",
            &format!("--port={}", self.port()),
        ]);
        server.args(["socket", "pid-file"].map(|name| format!("--{name}={}", self.0.path(name))));
        server.arg(format!("--init-file={}", self.0.path("init.sql")));
        server.args([
            "--log-bin=binlog",
            "--binlog-format=ROW",
            "--server-id=1",
            "--skip-name-resolve",
        ]);

        server.args([
            "--character-set-server=utf8mb4",
            "--innodb-flush-log-at-trx-commit=2",
        ]);
        let port = self.port();
        self.0.start(server, || {
            run_with(client("mariadb", port), "SELECT 1").code == Some(0)
        });
    }

    pub fn stop(&mut self) {
        self.0.stop("-KILL");
    }

    pub fn port(&self) -> u16 {
        self.0.port
    }

    /// The folder that has the server's files in `data`.
    pub fn directory(&self) -> &Path {
        &self.0.directory
    }

    /// The JDBC URL of a database, without user and password.
    pub fn url(&self, database: &str) -> String {
        format!("jdbc:mysql://127.0.0.1:{}/{database}", self.port())
    }

    /// Runs statements in [`DATABASE`]. Rows come one on a line, with `|` between the columns.
    #[track_caller]
    pub fn sql(&self, statements: &str) -> String {
        run_with(client("mariadb", self.port()), statements)
            .ok()
            .trim_end_matches('\n')
            .replace('\t', "|")
    }

    fn program(&self, name: &str) -> Command {
        let mut program = command(&[
            name,
            "--no-defaults",
            &format!("--datadir={}", self.0.path("data")),
        ]);
        // A server that starts deletes all temporary tables in this folder, another server's too.
        program.arg(format!("--tmpdir={}", self.directory().display()));
        program.args(["--innodb-log-file-size=8M", "--innodb-buffer-pool-size=32M"]);

        if self
            .0
            .directory
            .metadata()
            .is_ok_and(|folder| folder.uid() == 0)
        {
            program.arg("--user=root");
        }
        program
    }
}

/// Oracle's MySQL, which the phase `mysql` installs.
#[derive(Debug)]
pub struct MySql(Server);

impl MySql {
    pub fn start() -> Self {
        let mut mysql = Self(Server::new());
        let mut install = mysql.server();
        install.arg("--initialize-insecure");
        run(install).ok();
        let statements = format!(
            "CREATE DATABASE IF NOT EXISTS {DATABASE};\n\
             CREATE USER IF NOT EXISTS {USER} IDENTIFIED BY '{PASSWORD}';\n\
             GRANT ALL ON *.* TO {USER} WITH GRANT OPTION;\n"
        );
        fs::write(mysql.0.path("init.sql"), statements).expect("the folder can be written");
        mysql.restart();
        mysql
    }

    /// Kills the server if it runs, and starts it on the same data.
    pub fn restart(&mut self) {
        self.0.stop("-KILL");
        let port = self.0.port;
        let mut server = self.server();
        server.args(["--bind-address=127.0.0.1", &format!("--port={port}")]);
        server.args(["socket", "pid-file"].map(|name| format!("--{name}={}", self.0.path(name))));
        server.arg(format!("--init-file={}", self.0.path("init.sql")));
        server.args([
            "--mysqlx=OFF",
            "--skip-name-resolve",
            "--performance-schema=OFF",
        ]);
        self.0.start(server, || {
            run_with(client(&Self::program("mysql"), port), "SELECT 1").code == Some(0)
        });
    }

    /// The JDBC URL of a database, without user and password.
    pub fn url(&self, database: &str) -> String {
        format!("jdbc:mysql://127.0.0.1:{}/{database}", self.0.port)
    }

    /// Runs statements in [`DATABASE`]. Rows come one on a line, with `|` between the columns.
    #[track_caller]
    pub fn sql(&self, statements: &str) -> String {
        run_with(client(&Self::program("mysql"), self.0.port), statements)
            .ok()
            .trim_end_matches('\n')
            .replace('\t', "|")
    }

    fn server(&self) -> Command {
        let mut server = command(&[&Self::program("mysqld"), "--no-defaults"]);
        server.arg(format!("--datadir={}", self.0.path("data")));
        server.arg(format!("--tmpdir={}", self.0.directory.display()));
        // Other users than root ignore `--user`.
        server.args([
            "--user=root",
            "--innodb-redo-log-capacity=8M",
            "--innodb-flush-method=nosync",
        ]);
        server.arg("--sync-binlog=0").env("TZ", ZONE);
        server
    }

    fn program(name: &str) -> String {
        let path = crate::tools().join("mysql/env/bin").join(name);
        assert!(
            path.exists(),
            "`cargo xtask test --only mysql` installs {}",
            path.display()
        );
        path.display().to_string()
    }
}

/// The client `program` of MariaDB or MySQL, logged in to [`DATABASE`].
fn client(program: &str, port: u16) -> Command {
    let mut client = command(&[
        program,
        "--no-defaults",
        "-h",
        "127.0.0.1",
        "-P",
        &port.to_string(),
    ]);
    client
        .args([
            "-u",
            USER,
            "--default-character-set=utf8mb4",
            "-BN",
            DATABASE,
        ])
        .env("MYSQL_PWD", PASSWORD);
    client
}

/// Moto's S3 server with the empty bucket [`S3::BUCKET`]. It takes any keys.
#[derive(Debug)]
pub struct S3(Server);

impl S3 {
    pub const BUCKET: &str = "archive";

    pub fn start() -> Self {
        let mut s3 = Self(Server::new());
        let port = s3.0.port;
        let mut moto = Command::new(crate::program::python());
        moto.args([
            "-m",
            "moto.server",
            "-H",
            "127.0.0.1",
            "-p",
            &port.to_string(),
        ]);
        moto.envs([
            ("AWS_EC2_METADATA_DISABLED", "true"),
            ("MOTO_S3_IGNORE_SUBDOMAIN_BUCKETNAME", "true"),
        ]);

        s3.0.start(moto, || {
            TcpStream::connect((Ipv4Addr::LOCALHOST, port)).is_ok()
        });
        let bucket = format!("{}/{}", s3.url(), Self::BUCKET);
        let created = part::call("PUT", &bucket, &[], "").expect("the server answers");
        assert_eq!(created.status, 200, "{created:?}");
        s3
    }

    /// `http://127.0.0.1:PORT`
    pub fn url(&self) -> String {
        format!("http://127.0.0.1:{}", self.0.port)
    }
}
