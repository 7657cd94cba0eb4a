"""`ottla capture` obeys the demands for security of its URLs and of libpq's environment."""

import os
from unittest import mock

from capture_harness import Captured, url
from harness import has, until
from pipelines import Database

ROWS = "CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1);"
PASSWORD = "s3cret-of-tests"


class Security(Captured):
    admin: Database

    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        for name in ("server", "other"):
            # Channel binding takes its hash from the certificate, so that is not the usual one.
            request = "openssl req -x509 -sha384 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256"
            files = f"-keyout pg/{name}.key -out pg/{name}.crt"
            names = f"-subj /CN={name} -addext subjectAltName=IP:127.0.0.1"
            cls.place.run(*cls.server.user, *f"{request} {files} {names}".split())
        rules = "host all bound all scram-sha-256\nhost all all all trust\n"
        (cls.place.path / "pg/pg_hba.conf").write_text(rules)
        cls.admin = Database(cls.server.port, "postgres")
        cls.admin.sql(f"CREATE USER bound SUPERUSER PASSWORD '{PASSWORD}'")

    def serve_tls(self, state: str) -> None:
        self.admin.sql(f"ALTER SYSTEM SET ssl = {state}")
        self.admin.sql("SELECT pg_reload_conf()")
        until("the settings are loaded", lambda: self.admin.sql("SHOW ssl") == [(state,)])

    def capture_with(self, variables: str, name: str, *options: str, code: int = 0) -> str:
        given = dict(variable.split("=") for variable in variables.split())
        with mock.patch.dict(os.environ, {"HOME": str(self.place.path), "PGPASSWORD": PASSWORD, **given}):
            return self.capture(name, *options, code=code)

    def test_a_demand_is_met_or_the_server_is_refused(self) -> None:
        source = self.server.database(ROWS)
        (self.place.path / ".pg_service.conf").write_text("[loose]\nport=1\n[strict]\nsslmode=require\n")
        for tls, variables, parameters, refusal in [
            ("off", "PGSSLMODE=require", "", "asks for TLS"),
            ("off", "PGREQUIRESSL=1", "", "asks for TLS"),
            ("off", "PGSERVICE=strict PGSSLMODE=disable", "", "asks for TLS"),
            ("off", "PGSERVICE=unknown", "", "no service file"),
            ("off", "PGSSLROOTCERT=system", "", "asks for TLS"),
            ("off", "PGCHANNELBINDING=require", "", "asks for TLS"),
            ("off", "PGGSSENCMODE=require", "", "gssEncMode"),
            ("off", "PGREQUIREAUTH=scram-sha-256", "", "no password"),
            ("off", "PGSSLMODE=require PGCHANNELBINDING=require", "sslmode=allow&channelBinding=prefer", ""),
            ("off", "PGSERVICE=loose PGGSSENCMODE=disable PGSSLROOTCERT=none PGSSLCERT=none", "", ""),
            ("on", "PGSSLMODE=require PGSSLROOTCERT=pg/other.crt", "", "certificate"),
            ("on", "PGSSLMODE=require PGSSLROOTCERT=pg/other.crt", "sslrootcert=pg/server.crt", ""),
            ("on", "PGSSLMODE=require PGSSLROOTCERT=missing", "", "No such file"),
            ("on", "PGSSLROOTCERT=system", "", "certificate"),
            ("on", "PGSSLROOTCERT=system SSL_CERT_FILE=pg/server.crt", "", ""),
            ("on", "", "channel_binding=require", "no password"),
        ]:
            with self.subTest(variables=variables, parameters=parameters):
                self.serve_tls(tls)
                options = (f"{url(source)}?{parameters}", "--dry-run")
                has(self.capture_with(variables, "dry", *options, code=1 if refusal else 0), refusal)

    def test_the_connectors_keep_the_demands_and_later_commands_add_theirs(self) -> None:
        self.serve_tls("on")
        source, target = self.server.database(ROWS), self.server.database()
        name, root = source.name, self.place.path.resolve() / "pg/server.crt"
        demands = "PGSSLMODE=verify-full PGSSLROOTCERT=pg/server.crt PGCHANNELBINDING=require"
        urls = (f"{url(source, 'bound')}?require_auth=scram-sha-256", "--to", url(target, "bound"))
        self.capture_with(demands, name, *urls)

        stored = self.worker.call("GET", f"/connectors/capture-{name}/config").json()
        kept = [stored[f"database.{key}"] for key in ("sslmode", "sslrootpem", "channelBinding")]
        self.assertEqual(kept, ["verify-full", root.read_text().strip(), "require"])
        # A worker that is elsewhere, or has file roots, could not read a path.
        self.assertNotIn("database.sslrootcert", stored)
        sink = self.worker.call("GET", f"/connectors/capture-{name}.to/config").json()
        has(sink["connection.url"], "sslmode=verify-full", "sslrootpem=", "channelBinding=require")

        has(self.capture_with("PGSSLMODE=disable", name, "--verify"), "The copy equals the source.")
        has(self.capture_with("PGSSLROOTCERT=pg/other.crt", name, "--repair", code=1), "certificate")
        said = self.capture_with("PGREQUIREAUTH=md5", name, "--verify", urls[0], code=1)
        has(said, "the second database", "require_auth")

        has(self.capture_with("PGREQUIREAUTH=md5", name, "--remove", code=1), "share no method")

        # The command that it proposes for a second attempt keeps the demands.
        said = self.capture_with("PGSSLROOTCERT=pg/other.crt", name, "--remove", code=1)
        has(said, "certificate", "sslmode=verify-full", "channelBinding=require")
        has(self.capture_with(demands, name, urls[0], "--remove"), "its slot is dropped")
