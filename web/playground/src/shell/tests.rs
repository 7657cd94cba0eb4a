//! Pipes, lists and Docker's commands, as a visitor types them.

use ottla_base::rng::Rng;

use crate::{Input, LineKind, Playground};

const AT: &str = "--bootstrap-server localhost:9092";

/// The lines after the command, as the English page shows them.
fn answer(playground: &mut Playground, text: &str, seconds: u64) -> Vec<String> {
    for text in ["clear", text] {
        playground.input(Input::Line {
            terminal: 0,
            text: text.into(),
        });
    }

    playground.advance(playground.now_us() + seconds * 1_000_000);
    let lines = playground
        .view()
        .terminals
        .remove(0)
        .lines
        .into_iter()
        .skip(1);
    lines
        .filter(|line| line.kind != LineKind::Korean)
        .map(|line| line.text)
        .collect()
}

/// Types each line, and compares its output, whose lines are joined by `/`.
fn assert_prints(cases: &[(&str, &str)]) {
    let playground = &mut Playground::with_brokers(1, 1);
    for (line, expected) in cases {
        assert_eq!(answer(playground, line, 1).join("/"), *expected, "{line}");
    }
}

fn is_at_prompt(playground: &Playground) -> bool {
    playground.view().terminals[0].running.is_none()
}

#[test]
fn filters_print_what_the_real_ones_do() {
    let playground = &mut Playground::with_brokers(1, 1);
    answer(
        playground,
        r"echo -e 'tea 2\nMilk 10\ntea 2\n커피 a+b' > f",
        0,
    );
    answer(
        playground,
        r#"echo '{"a":[{"b.c":"x"},{"b.c":1.10}],"e":[]}' > j"#,
        0,
    );

    for (line, expected) in [
        ("cat f | grep tea", "tea 2/tea 2"),
        ("grep -vn tea f", "2:Milk 10/4:커피 a+b"),
        ("grep -ic milk < f", "1"),
        ("grep a+b f", "커피 a+b"),
        (r"grep 'Milk\|커피' f | cat", "Milk 10/커피 a+b"),
        ("grep -Eo '[[:digit:]]{2}|^커' f", "10/커"),
        ("grep -F . f || grep -w te f || echo none", "none"),
        (
            "grep Milk f > /dev/null && echo found; echo done",
            "found/done",
        ),
        (
            "head -1 f; tail -n 1 f; tail -n +4 f",
            "tea 2/커피 a+b/커피 a+b",
        ),
        ("cat f | wc -l; wc < f", "4/      4       8      31"),
        ("sort f | uniq -c | sort -rn | head -n1", "      2 tea 2"),
        (
            "seq 9 11 | sort; seq 9 11 | sort -nr | uniq",
            "10/11/9/11/10/9",
        ),
        ("cat missing 2>/dev/null; cat missing 2>&1 | wc -l", "1"),
        ("seq 2 | tail -1 >> g; seq 1 >> g; cat g", "2/1"),
        (
            r#"jq -r '.a[]."b.c"' j; jq -c .a[0] j; jq .z j"#,
            r#"x/1.10/{"b.c":"x"}/null"#,
        ),
        ("jq .a[1] j", r#"{/  "b.c": 1.10/}"#),
        ("cat j | jq . | jq .e", "[]"),
        ("sim | grep -c unplug", "1"),
    ] {
        assert_eq!(answer(playground, line, 0).join("/"), expected, "{line}");
    }
}

/// The expected lines are those that bash prints.
#[test]
fn variables_loops_and_scripts_work_as_in_bash() {
    let playground = &mut Playground::with_brokers(1, 1);
    for (line, expected) in [
        (r#"a="x  y"; echo $a "$a" '$a' ${b:-z}$b"#, "x y x  y $a z"),
        (
            "a=1; (a=2; cd /tmp); bash -c 'a=3'; echo $a $PWD; { a=4; }; echo $a",
            "1 /opt/kafka/bin/4",
        ),
        (
            "echo $(echo a; echo `seq 2` | wc -w) $(( (7 - a) * 3 % 5 ))",
            "a 2 4",
        ),
        ("false; echo $?; false || echo $?", "1/1"),
        (
            "for i in {08..10} $(seq 2); do echo n$i; done | tail -n +2",
            "n09/n10/n1/n2",
        ),
        (
            "i=0; while [ $i -lt 9 ]; do i=$((i+1)); if [ $i = 2 ]; then continue; elif [ $i = 4 ]; then break; fi; echo $i; done",
            "1/3",
        ),
        (
            "bash -c 'echo $1; exit 3; echo never' sh one || echo $?",
            "one/3",
        ),
        ("cat <<END\n$a \\$a \"q\"\n\nEND", "4 $a \"q\"/"),
        (r"printf '%03d:%s\n' 1 a 2; cat <<< here", "001:a/002:/here"),
        (
            r"echo a=1,b=2 | sed -E 's/([a-z])=([0-9])/\2\1/g' | cut -d, -f2",
            "2b",
        ),
        (
            "seq 2 | xargs -I{} echo [{}]; seq 2 | xargs echo",
            "[1]/[2]/1 2",
        ),
        (
            "mkdir -p d/e; touch d/e/f.txt d/g.txt; cp -r d h; mv h/e h/i; rm d/*.txt; ls d h h/i",
            "e/g.txt/i/f.txt",
        ),
        (
            "echo one > n; echo two | sudo tee -a n > /dev/null; cd /tmp; cat ../opt/kafka/bin/n",
            "one/two",
        ),
    ] {
        let mut lines = answer(playground, line, 0);
        lines.retain(|line| !line.starts_with("> "));
        assert_eq!(lines.join("/"), expected, "{line}");
    }
}

#[test]
fn errors_are_redirected_as_in_bash() {
    assert_prints(&[
        (
            "cat no 2> e; echo $?; cat e",
            "1/cat: no: No such file or directory",
        ),
        ("cat no 2>> e; wc -l < e; true 2> e; wc -l < e", "2/0"),
        ("grep a no 2> e; wc -l < e", "1"),
        ("{ echo a; echo b >&2; } > o 2> e; cat e o", "b/a"),
        ("{ echo a; echo b >&2; } >> both 2>> both; cat both", "a/b"),
        (
            "{ echo a; echo b >&2; } 2>&1 > o | sed s/b/c/; cat o",
            "c/a",
        ),
        (
            "f=e; { sleep 0.1; echo a; cat no; } 2> $f | wc -l; wc -l < e",
            "1/1",
        ),
        ("echo a | grep a 2> e; wc -l < e", "a/0"),
        ("echo a 2> e >&2; echo b; cat e", "b/a"),
        ("echo [$(echo a > /dev/stderr)]", "a/[]"),
        ("{ echo a >> log; echo b; } >> log; cat log", "a/b"),
    ]);
}

#[test]
fn shell_options_work_as_in_bash() {
    assert_prints(&[
        ("(set -e; echo a; false; echo b); echo $?", "a/1"),
        (
            "(set -e; false && echo a; false || echo b; ! true; true && false; echo c)",
            "b",
        ),
        (
            "(set -e; if false; then :; fi; while false; do :; done; { false && :; }; echo a)",
            "a",
        ),
        (
            "(set -e; for i in 1 2; do echo $i; sleep 0.1; false; done; echo a)",
            "1",
        ),
        (
            "(set -e; { false; echo a; } || echo b; (false; echo c); echo d)",
            "a",
        ),
        ("(set -e; echo $(false; echo a); b=$(false); echo c)", "a"),
        ("(set -e; set +e; false; echo a)", "a"),
        (
            "(set -e; bash -c 'false; echo a'); bash -ec 'false; echo b' || echo c",
            "a/c",
        ),
        (
            r"printf '#!/bin/bash -e\nfalse\necho a\n' > s; bash s; bash -e s; echo $?",
            "a/1",
        ),
        (
            "(set -e; false | cat; echo a; set -o pipefail; false | tee o | cat; echo b)",
            "a",
        ),
        (
            "bash -euo pipefail -c 'echo a${no:-}; echo $1; echo b' 2> e; grep -c unbound e",
            "a/1",
        ),
        ("(set -x; echo a)", "+ echo a/a"),
        ("(false; exit); echo $?; ! false; echo $?", "1/0"),
    ]);
}

#[test]
fn a_failed_tool_ends_a_script_and_a_pasted_text_under_set_e() {
    let playground = &mut Playground::with_brokers(1, 1);
    let failing = format!("kafka-topics.sh {AT} --delete --topic missing &> log");
    answer(
        playground,
        &format!("touch kept; echo '#!/bin/sh -e\n{failing}\nrm kept' > s\n./s"),
        3,
    );

    let said = answer(playground, &format!("set -e\n{failing}\nrm kept"), 3);
    assert!(
        said.last()
            .unwrap()
            .starts_with("set -e: a command has failed"),
        "{said:?}"
    );
    assert_eq!(answer(playground, "ls kept", 0), ["kept"]);
}

#[test]
fn options_that_protect_a_file_are_never_ignored() {
    assert_prints(&[
        (
            "echo 1 > a; echo 2 > b; cp -n a b; cat b",
            "cp: not replacing 'b'/2",
        ),
        ("mv -i a b; mv -n a c; cat b c", "mv: not replacing 'b'/2/1"),
        (
            "alias rm='rm -i'; rm b; cat b",
            "rm: -i is not supported, so nothing was removed/2",
        ),
        (
            "set -C || echo no",
            "set: -C: the supported options are -e, -u, -x and -o pipefail/no",
        ),
    ]);
}

#[test]
fn file_commands_change_only_the_files_that_they_name() {
    assert_prints(&[
        (
            "echo mine > /opt/kafka/app.py; mkdir -p /tmp/lab/kafka; cd /tmp/lab/kafka; pwd",
            "/tmp/lab/kafka",
        ),
        (
            "echo a > app.py; rm *.py; echo b >> app.py; cat app.py; rm app.py",
            "b",
        ),
        (
            "sed -i s/m/x/ app.py 2> e || mv app.py b 2> e || cat /opt/kafka/app.py",
            "mine",
        ),
        ("grep -c node.id config/server.properties", "1"),
        (
            "echo a > real; ln -s real link; mv link other; rm other; ls",
            "e/real",
        ),
        (
            "mkdir d; touch d/.env d/f; ln -s d link; rm -rf link; ls d; rm d/*; ls d",
            ".env/f/.env",
        ),
        ("mv real no/ 2> e || mv e real no 2> e || cat real", "a"),
        (
            "sed -i.bak s/a/b/ real; for f in real*; do cat $f; done",
            "b/a",
        ),
        ("echo a > d", "/tmp/lab/kafka/d: Is a directory"),
    ]);

    let playground = &mut Playground::with_brokers(1, 1);
    answer(
        playground,
        "mkdir /tmp/week2; cd /tmp/week2; vi producer.py",
        0,
    );
    assert_eq!(
        playground.terminals[0].editor().unwrap().path,
        "/tmp/week2/producer.py"
    );
}

#[test]
fn steps_for_other_software_fail_and_leave_the_brokers_alone() {
    let playground = &mut Playground::new(1);
    for line in [
        "docker stop kafka-ui",
        "docker rm -f lab-kafka-connect-1",
        "docker rm kafka-2",
        "docker compose up -d postgres",
        "docker run my-kafka-app",
        "systemctl stop kafka-ui",
        "tar czf backup.tgz /opt/kafka/producer.py",
        "wget https://example.org/kafka/orders.csv",
        "apt remove vim",
        "pip show pandas",
        "kafka-server-start.sh typo.properties",
    ] {
        answer(playground, line, 0);
        assert_ne!(playground.terminals[0].exit_code(), Some(0), "{line}");
    }

    answer(playground, "docker compose down kafka-0", 12);
    assert_eq!(
        answer(playground, "docker ps --format {{.Names}}", 0),
        ["kafka-1", "kafka-2"]
    );
}

#[test]
fn wrappers_pass_their_command_on() {
    assert_prints(&[
        (
            "su - kafka -c 'echo a'; ssh -i key.pem me@host echo b; wsl -d Ubuntu echo c",
            "a/b/c",
        ),
        ("cmd /c echo a b; start title cmd /k echo c", "a b/c"),
        (
            "docker exec -e A=1 $(docker ps -qf name=kafka) sh -c 'echo $A'; A=2 sh -c 'echo $A'; echo [$A]",
            "1/2/[]",
        ),
        (
            "@echo off; REM a; SET A=-a -b; cd..; echo %A% $PWD",
            "-a -b /opt/kafka",
        ),
        (r"& .\bin\windows\kafka-topics.bat --version", "4.4.0"),
    ]);
}

#[test]
fn pasted_comments_records_and_commands_are_told_apart() {
    let playground = &mut Playground::with_brokers(1, 1);
    answer(playground, "echo kept > kept", 0);
    answer(playground, "# rm kept\ndate", 0);
    let produce = format!("kafka-console-producer.sh {AT} --topic t");
    answer(
        playground,
        &format!("{produce}\n// a\njava is fun\n#b\n\n# the end\necho done >> kept"),
        5,
    );
    answer(
        playground,
        &format!("  $ {produce}\n  > c\n  # the end\n  $ pwd"),
        5,
    );

    let consume =
        format!("kafka-console-consumer.sh {AT} --topic t --from-beginning --max-messages 4");
    assert_eq!(
        answer(playground, &format!("{consume} 2> e; cat kept"), 8),
        ["// a", "java is fun", "#b", "c", "kept", "done"]
    );
}

#[test]
fn the_date_is_that_of_the_simulated_clock() {
    let playground = &mut Playground::for_remote_cluster(1_709_251_199_500);
    assert_eq!(
        answer(playground, "date; date +%s%3N", 0),
        ["2024-02-29T23:59:59Z", "1709251199500"]
    );
}

#[test]
fn pasted_commands_wait_for_a_consumer_and_are_no_records() {
    let playground = &mut Playground::with_brokers(1, 1);
    let produce = format!("kafka-console-producer.sh {AT} --topic t");
    let consume = format!("kafka-console-consumer.sh {AT} --topic t --from-beginning");
    answer(
        playground,
        &format!("{produce}\n\n# then read\n{consume}\n{produce} --version"),
        3,
    );
    playground.input(Input::Line {
        terminal: 0,
        text: "typed".into(),
    });

    for _ in 0..2 {
        playground.advance(playground.now_us() + 5_000_000);
        playground.input(Input::Interrupt { terminal: 0 });
    }
    playground.advance(playground.now_us() + 5_000_000);

    let printed = playground.terminals[0]
        .lines()
        .filter(|line| line.kind == LineKind::Out);
    assert_eq!(
        Vec::from_iter(printed.map(|line| &line.text)),
        ["^C", "typed", "^C", "4.4.0"]
    );
}

#[test]
fn removing_kafka_keeps_the_visitors_files() {
    let playground = &mut Playground::with_brokers(1, 1);
    answer(
        playground,
        "echo kept > mine.py; rm -rf ~/kafka_2.13-4.1.0 /opt/kafka/* / ..",
        0,
    );
    assert_eq!(answer(playground, "cat mine.py", 0), ["kept"]);
}

#[test]
fn pip_shows_confluent_kafkas_lines_in_kafka_python() {
    let playground = &mut Playground::with_brokers(1, 1);
    let said = answer(
        playground,
        "pip install confluent_kafka==2.3 kafka-python",
        0,
    )
    .join("\n");
    assert!(
        said.contains("cannot install confluent-kafka.") && said.contains("KafkaProducer("),
        "{said}"
    );
    assert_eq!(playground.view().terminals[0].exit_code, Some(1));
}

#[test]
fn a_command_goes_on_in_the_next_line() {
    let playground = &mut Playground::with_brokers(1, 1);
    for (lines, expected) in [
        ("echo '{\n  \"a\": 1\n}' |\njq \\\n-c .", r#"{"a":1}"#),
        ("cat <<'EOF' > f\n$a 'b\nEOF\ncat f", "$a 'b"),
    ] {
        for text in lines.lines() {
            playground.input(Input::Line {
                terminal: 0,
                text: text.into(),
            });
        }
        assert_eq!(
            playground.view().terminals[0].lines.last().unwrap().text,
            expected
        );
    }

    playground.input(Input::Line {
        terminal: 0,
        text: "echo it's".into(),
    });
    playground.input(Input::Interrupt { terminal: 0 });
    assert_eq!(answer(playground, "echo a", 0), ["a"]);
}

#[test]
fn an_error_is_the_last_line() {
    let playground = &mut Playground::with_brokers(1, 1);
    for (line, last) in [
        (
            "kafka-console-producer.sh --topic t",
            "Missing required argument \"[bootstrap-server]\"",
        ),
        (
            "docker top kafka",
            "docker: unsupported command: top kafka (supported commands are above)",
        ),
        (
            "sim cut 1",
            "sim: unsupported command: cut 1 (supported commands are above)",
        ),
        (
            "sim cut --from client --to 1",
            "client: expected a broker id or `clients`",
        ),
        ("case a in", "case: not supported by this shell"),
        (
            "docker run postgres",
            "This tab has only the containers of Kafka's brokers, and cannot run other images.",
        ),
        (
            "sudo apt install mysql-server",
            "This tab cannot install mysql-server. Kafka is running already.",
        ),
        (
            "wget https://example.org/a.csv",
            "This tab has no access to the internet, and no archives.",
        ),
        ("systemctl start nginx", "Unit nginx not found."),
        (
            "docker stop redis",
            "Error response from daemon: No such container: redis",
        ),
        (
            "docker exec kafka missing",
            "Type help to see the commands.",
        ),
        (
            "kafka-topics.sh --topic <name> --describe",
            "syntax error near unexpected token `<'",
        ),
        (
            "while true; do :; done",
            "The loop was stopped, since it does not end. Put sleep 1 into it.",
        ),
        (
            "echo ./again > again; ./again",
            "more than 24 scripts and loops inside each other",
        ),
        (
            "a=x; for i in {1..30}; do a=$a$a; done",
            "Argument list too long",
        ),
        (
            "echo a | grep -A2 a",
            "grep: unsupported option -A2; supported: -EFcinovw",
        ),
        (
            "echo a | grep -E '('",
            "grep: invalid regular expression: (",
        ),
        (
            "echo a | tail -f",
            "tail: the only supported option is -n NUMBER",
        ),
        (
            "echo a | jq keys",
            "jq: keys: only paths are supported, as in .tasks[0].state or .[]",
        ),
        (
            "echo '[1' | jq .",
            "jq: parse error: EOF while parsing a list at line 2 column 0",
        ),
        ("sort", "sort: no input: name a file, or use COMMAND | sort"),
        ("seq 9999999", "seq: at most 5000 numbers in a tab"),
    ] {
        assert_eq!(answer(playground, line, 0).last().unwrap(), last, "{line}");
        assert_ne!(playground.view().terminals[0].exit_code, Some(0), "{line}");
    }
}

#[test]
fn records_go_through_pipes_in_both_directions() {
    let playground = &mut Playground::with_brokers(2, 1);
    let create = |topic| format!("kafka-topics.sh {AT} --create --topic {topic} > /dev/null");
    let list = format!(
        "$ {} && {} && kafka-topics.sh {AT} --list | grep my",
        create("my-topic"),
        create("copy")
    );
    assert_eq!(answer(playground, &list, 3), ["my-topic"]);

    let produce = |topic| format!("kafka-console-producer.sh {AT} --topic {topic}");
    let consume =
        |topic| format!("kafka-console-consumer.sh {AT} --from-beginning --topic {topic}");

    answer(playground, &format!("seq 12 | {}", produce("my-topic")), 0);
    // A line typed meanwhile is for the shell, not for the producer.
    assert_eq!(answer(playground, "echo later", 3), ["later"]);
    let copy = format!(
        "{} --max-messages 12 | grep 1 | {}",
        consume("my-topic"),
        produce("copy")
    );
    answer(playground, &copy, 5);
    assert_eq!(
        answer(
            playground,
            &format!("{} 2>/dev/null | head -3", consume("copy")),
            5
        ),
        ["1", "10", "11"]
    );

    assert!(is_at_prompt(playground), "head ends the consumer");

    assert_eq!(
        answer(
            playground,
            &format!("{} | grep 2; docker kill kafka-1", consume("copy")),
            5
        ),
        ["12"]
    );

    playground.input(Input::Interrupt { terminal: 0 });
    playground.advance(playground.now_us() + 2_000_000);
    assert!(
        is_at_prompt(playground) && playground.view().brokers[0].is_running,
        "Ctrl-C ends the line"
    );
}

#[test]
fn docker_restarts_a_broker_and_shows_its_log() {
    let playground = &mut Playground::new(3);
    let process = |playground: &Playground| {
        let broker = playground.view().brokers.remove(1);
        (broker.is_running && !broker.is_fenced).then_some(broker.process_id)
    };
    assert_eq!(answer(playground, "docker restart kafka-2", 8), ["kafka-2"]);
    assert_eq!(process(playground), Some(202));

    let again =
        "docker stop kafka-2 && docker start kafka-2 && docker logs kafka-2 | grep -c started";
    assert_eq!(answer(playground, again, 8), ["kafka-2", "kafka-2", "3"]);
    assert_eq!(process(playground), Some(203));

    // A broker that reaches no controller cannot hand over, so Docker kills it.
    answer(
        playground,
        "sim cut broker 2; docker restart kafka-2; sim heal broker 2",
        25,
    );
    assert_eq!(process(playground), Some(204));

    answer(
        playground,
        "echo log.roll.ms=soon >> ../config/server-2.properties; docker restart kafka-2",
        8,
    );

    let log = answer(playground, "docker logs --tail 1 kafka-2", 0).concat();
    assert!(
        log.contains("ERROR") && log.contains("Invalid value soon"),
        "{log}"
    );
}

#[test]
fn a_client_of_a_dead_address_warns_once() {
    let playground = &mut Playground::with_brokers(4, 1);
    let lines = answer(
        playground,
        "kafka-console-consumer.sh --bootstrap-server localhost:29095 --topic t",
        5,
    );
    let warning = "WARN Connection to node (localhost:29095) could not be established. Node may not be available.";
    assert_eq!(lines, [warning]);
}

#[test]
fn random_lines_end_at_the_prompt() {
    let pieces = "echo seq 3 cat f grep -v -E head tail -n -1 +2 wc sort -rn uniq -c jq . .a[] [ ] {\"a\":[1]} \
                  | | | ; && || > >> < << 2> 2>&1 /dev/null ' \" \\ $ # ( & 커피 * docker logs sim \
                  for in do done if then fi while break exit $( ) ` ${ } $(( {1..3} a= bash -c sudo exec sed s/a/&/ \
                  awk printf % tee xargs mv cp rm mkdir ln cd ~ .\\ ^ “ – <<EOF EOF C:\\> alias \
                  set -e +e -u +u -o pipefail ! >&2 2>> command";
    let pieces: Vec<&str> = pieces.split_whitespace().collect();
    let playground = &mut Playground::with_brokers(5, 1);
    let mut rng = Rng::from_seed(5);

    for _ in 0..10_000 {
        let mut line = String::new();
        for _ in 0..rng.below(14) {
            line += pieces[rng.below(pieces.len() as u64) as usize];
            line += if rng.below(4) == 0 {
                ""
            } else {
                [" ", " ", " ", "\n"][rng.below(4) as usize]
            };
        }

        playground.input(Input::Line {
            terminal: 0,
            text: line.clone(),
        });

        // Each pasted line may be a `cat` that reads the keyboard.
        for _ in 0..=line.lines().count() {
            if !playground.terminals[0].is_at_prompt() {
                playground.input(Input::Interrupt { terminal: 0 });
            }
        }

        let terminal = &playground.terminals[0];
        assert!(
            terminal.is_at_prompt() && terminal.calls.is_empty(),
            "{line}"
        );
    }
}

#[test]
fn powershell_assigns_the_output_of_a_command() {
    assert_prints(&[
        (
            r"$id = .\bin\windows\kafka-storage.bat random-uuid; echo x$id | wc -c",
            "24",
        ),
        ("$n = seq 3 | tail -1; echo $n", "3"),
        ("$n = (seq 1); echo $n", "1"),
        ("$n = 'seq 3'; $m = 4; echo $n $m", "seq 3 4"),
    ]);
}

#[test]
fn an_address_without_a_host_is_on_localhost() {
    let playground = &mut Playground::new(7);
    let lines = answer(
        playground,
        "kafka-topics.sh --create --topic t --bootstrap-server :9092",
        5,
    );
    assert!(
        lines.iter().any(|line| line == "Created topic t."),
        "{lines:?}"
    );
}
