//! Reading a lesson's file, and its progress. `web/tests/playground` plays the page's lessons.

use super::*;

const FIRST: &str = include_str!("../../../../www/lessons/1.json");

fn progress(session: &Session) -> ProgressView {
    session.view().progress.unwrap()
}

#[test]
fn a_rewind_takes_back_what_was_reached() {
    let lesson = Lesson::parse(FIRST).unwrap();
    let mut session = lesson.begin();
    let begun_us = session.now_us();
    type_lines(&mut session, &lesson.solution);
    assert_eq!(progress(&session).done_us.len(), 3);

    session.seek(begun_us + 1_000_000);
    assert_eq!(
        progress(&session),
        ProgressView {
            lines: 1,
            ..ProgressView::default()
        }
    );
}

#[test]
fn errors_of_a_lesson_say_where() {
    let texts =
        r#""en": {"title": "t", "intro": [], "goals": ["one"], "forbid": [], "hints": ["h"]}"#;
    let cases = [
        ("{", "from line 1, column 1 on it is no JSON"),
        (
            "{\n  \"seed\": 1,\n}",
            "from line 3, column 1 on it is no JSON",
        ),
        (
            "{\"ko\": \"커피\" \"en\"}",
            "from line 1, column 13 on it is no JSON",
        ),
        ("{\"seed\": 1x}", "from line 1, column 11 on it is no JSON"),
        ("{}", "seed: a number is missing"),
        (
            r#"{"seed": "5"}"#,
            "seed: it is to be a whole number from 0 on, without quotes",
        ),
        (
            r#"{"seed": 1, "goals": ["key-split t"], "picture": ["0 1 2"]}"#,
            "picture: 0 1 2: a name is missing, as in `P0: 0 1 2`",
        ),
        (
            r#"{"seed": 1, "goals": ["key-split t"], "about": [{"before": 1}]}"#,
            "about: topic: a text is missing",
        ),
        (
            r#"{"seed": 1, "goals": ["key-split t"], "about": [{"before": 1, "topic": "t", "records": 3}]}"#,
            "about: records: only `unreplicated` is known",
        ),
        (r#"{"seed": 1}"#, "goals: there is none"),
        (
            r#"{"seed": 1, "goals": ["key-split t"], "solution": [[], []]}"#,
            "solution: 2 lists for 1 goals",
        ),
        (
            r#"{"seed": 1, "goals": ["win t"]}"#,
            "goals: win t: there is no goal `win`",
        ),
        (
            r#"{"seed": 1, "goals": ["key-split t"]}"#,
            "it says nothing, neither in `ko` nor in `en`",
        ),
        (
            &format!(r#"{{"seed": 1, "goals": ["key-split t", "key-split u"], {texts}}}"#),
            "en: goals: 1 texts for 2 goals",
        ),
    ];

    for (text, error) in cases {
        assert_eq!(Lesson::parse(text).unwrap_err().to_string(), error);
    }

    let asking = |predict: &str| {
        let texts = texts.replace(r#""hints""#, &format!(r#""predict": [{predict}], "hints""#));
        Lesson::parse(&format!(
            r#"{{"seed": 1, "goals": ["key-split t"], {texts}}}"#
        ))
    };
    let asked = r#"{"before": 1, "question": "q", "choices": ["a", "b"], "right": 2, "why": "w"}"#;
    let prediction = &asking(asked).unwrap().texts[0].1.predictions[0];
    assert_eq!((prediction.after, prediction.right), (0, 1));

    let error = asking(&asked.replace("2", "3")).unwrap_err();
    assert_eq!(
        error.to_string(),
        "en: predict: right: a number from 1 to 2 is wanted"
    );
    assert!(asking("").is_ok());
}

#[test]
fn names_of_members_may_have_capitals() {
    let file = include_str!("../../../../www/lessons/4.json");
    let lesson = Ok(Lesson::parse(file).unwrap());
    for name in [
        "Setup", "SEED", "Forbid", "Solution", "KO", "Intro", "Predict", "Why",
    ] {
        let name = format!("\"{name}\":");
        let saved = file.replace(&name.to_lowercase(), &name);
        assert!(saved.contains(&name));
        assert_eq!(Lesson::parse(&saved), lesson, "{name}");
    }

    let with_notes = file.replacen(
        r#""picture":"#,
        r#""Setup": "old", "author": "Kim", "picture":"#,
        1,
    );
    assert_eq!(Lesson::parse(&with_notes), lesson);
}

#[test]
fn a_note_may_have_the_name_of_a_member_with_a_capital() {
    let lesson = r#""seed": 1, "goals": ["key-split t"], "en": {"title": "t", "goals": ["g"], "hints": ["h"]}"#;
    let with_note = Lesson::parse(&format!(r#"{{"About": "by Kim", {lesson}}}"#)).unwrap();
    assert_eq!(Lesson::parse(&format!("{{{lesson}}}")), Ok(with_note));
}

#[test]
fn a_wait_lasts_up_to_ten_minutes() {
    assert_eq!(
        ["+5", "+300", "+9000", "+x"].map(seconds_to_wait),
        [Some(5), Some(300), Some(600), None]
    );
}

#[test]
fn a_lesson_in_another_encoding_is_refused() {
    let fault = Lesson::parse("{\n\"ko\": \"\u{fffd}\"}").unwrap_err();
    assert_eq!(
        fault.to_string(),
        "line 2 is not UTF-8: save the file as UTF-8"
    );
}
