//! `kafka-run-class` and `sim streams`: the commands that start Streams applications.

use ottla_streams::quickstart;

use super::Terminal;
use crate::Machines;
use crate::files::Files;
use crate::job::Job;
use crate::streams::{Instance, Launch, examples};

impl Terminal {
    /// Runs `kafka-run-class.sh CLASS [FILE…]`, which starts a Streams demo of Kafka's quickstart
    /// with the properties in those files.
    pub(super) fn run_class(&mut self, world: &mut Machines, files: &Files, words: &[String]) {
        let [_, class, paths @ ..] = words else {
            return self.fail(1, "USAGE: kafka-run-class.sh classname [properties file]");
        };
        let Some((topology, config)) = quickstart::program(class) else {
            self.fail(
                1,
                &format!("Error: Could not find or load main class {class}"),
            );
            let known = quickstart::classes().collect::<Vec<_>>().join(", ");
            return self.explain(
                &format!("이 탭에 있는 클래스: {known}"),
                &format!("This tab has {known}"),
            );
        };

        let config = paths.iter().try_fold(config, |config, path| {
            let text = self
                .read(world, files, path)
                .ok_or(format!("{path}: No such file or directory"))?;
            config
                .with_properties(path, &text)
                .map_err(|error| error.to_string())
        });
        if class.contains("PageView") {
            self.explain(
                "타임스탬프는 3000처럼 작게 씁니다. 오늘 날짜면 레코드마다 윈도우가 604,800개 생겨 탭이 멈춥니다.",
                "Use small timestamps, such as 3000. One of today is in 604,800 windows, which stalls the tab.",
            );
        }

        let class = class.rsplit('.').next().unwrap_or(class).to_owned();
        self.launch(
            world,
            config.map(|config| Launch {
                class,
                topology,
                config,
                crashes: false,
                listing: None,
            }),
            words,
        );
    }

    /// Starts a built-in Streams example. `words` is the whole command, beginning with `sim
    /// streams`.
    pub(super) fn example(&mut self, world: &mut Machines, words: &[String]) {
        self.launch(world, examples::launch(&words[2..]), words);
    }

    /// Starts a Streams instance in this terminal, or prints the error if `launch` holds one. The
    /// instance gets its application's lowest free instance number. `words` is the command line.
    fn launch(&mut self, world: &mut Machines, launch: Result<Launch, String>, words: &[String]) {
        let process_id = *self
            .streams_process_id
            .get_or_insert_with(|| world.rng().uuid());
        let mut instance = match launch
            .and_then(|launch| Instance::start(launch, words.join(" "), process_id, world.rng()))
        {
            Ok(instance) => instance,
            Err(reason) => return self.fail(1, &reason),
        };
        let id = instance.application_id().to_owned();
        let others = || {
            world
                .programs()
                .filter_map(|(_, program)| program.job.instance())
        };
        while others().any(|other| other.application_id() == id && other.number == instance.number)
        {
            instance.number += 1;
        }
        self.spawn(world, &id, Job::Streams(instance), &[]);
    }
}
