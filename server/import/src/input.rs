//! The file as UTF-8 whose lines end with LF, however it was saved.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Seek as _};

use chardetng::{EncodingDetector, Iso2022JpDetection, Utf8Detection};
use encoding_rs::{
    BIG5, Decoder, DecoderResult, EUC_JP, EUC_KR, Encoding, GB18030, GBK, SHIFT_JIS, UTF_8,
};
use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};

use crate::Result;
use crate::options::Options;

/// The most text of one record: a line, a row of CSV or an object of an array.
pub(crate) const RECORD_BYTES_MAX: u64 = 32 << 20;
const CHUNK_BYTES: usize = 64 << 10;
/// The bytes from which the encoding is detected, counted from the first that is not ASCII.
const SAMPLE_BYTES: usize = 256 << 10;
/// The smallest file that gets a progress bar.
const BAR_BYTES_MIN: u64 = 4 << 20;
/// The first bytes of the files that are most often mistaken for text.
const SIGNATURES: [(&[u8], &str); 5] = [
    (b"\xff\xfe\0\0", "UTF-32. Save it as UTF-8"),
    (
        b"PK\x03\x04",
        "a workbook or a ZIP archive. Save it as CSV, or unpack it",
    ),
    (b"\xd0\xcf\x11\xe0", "a workbook. Save it as CSV"),
    (
        b"\x1f\x8b",
        "compressed by gzip. Pipe it through zcat, and pass - as the file",
    ),
    (b"PAR1", "a Parquet file. Save it as CSV or as JSON lines"),
];

/// Opens the bytes at their start.
type Opener = Box<dyn Fn() -> io::Result<Box<dyn Read>>>;

/// The file to import, which can be read repeatedly as UTF-8.
pub(crate) struct Input {
    pub(crate) name: String,
    encoding: &'static Encoding,
    length: u64,
    open: Opener,
    keeps_line_breaks: bool,
}

impl Input {
    /// Opens the file to import, or standard input for `-`. Anything appended to the file later is
    /// ignored.
    pub(crate) fn open(options: &Options) -> Result<Self> {
        let name = if options.file == "-" {
            "the standard input"
        } else {
            &options.file
        };
        let cannot = |error| format!("{name} cannot be read: {error}");
        let file = open_seekable(&options.file).map_err(cannot)?;

        // Lines that are appended later would not have been checked.
        let length = file.metadata().map_err(cannot)?.len();
        let open = move || {
            let mut file = file.try_clone()?;
            file.rewind()?;
            Ok(Box::new(file.take(length)) as _)
        };
        Self::new(name, length, Box::new(open), options)
    }

    /// Creates an import's input from file contents that are already in memory.
    pub(crate) fn of_bytes(bytes: &[u8], options: &Options) -> Result<Self> {
        let length = bytes.len() as u64;
        let bytes = bytes.to_vec();
        Self::new(
            &options.file,
            length,
            Box::new(move || Ok(Box::new(io::Cursor::new(bytes.clone())))),
            options,
        )
    }

    /// Creates an input and determines its text encoding; `open` reads its `length` bytes from the
    /// start. Fails if it begins with the signature of an unsupported file format.
    fn new(name: &str, length: u64, open: Opener, options: &Options) -> Result<Self> {
        let mut input = Self {
            name: name.to_owned(),
            encoding: UTF_8,
            length,
            open,
            keeps_line_breaks: options.keep_line_breaks,
        };
        let mut start = Vec::new();
        let read = (input.open)().and_then(|bytes| bytes.take(4096).read_to_end(&mut start));
        read.map_err(|error| input.error(&error))?;

        if let Some((_, kind)) = SIGNATURES
            .iter()
            .find(|(signature, _)| start.starts_with(signature))
        {
            return Err(format!("{name} is {kind}."));
        }

        let marked = Encoding::for_bom(&start).map(|(encoding, _)| encoding);
        let has_zeros = start
            .iter()
            .take_while(|byte| **byte != b'\n')
            .any(|byte| *byte == 0);
        input.encoding = match marked.or(options.encoding) {
            Some(encoding) => encoding,
            None if has_zeros => {
                let sentence = "it has zero bytes. If the file is UTF-16 without a byte order mark, \
                                say so, as in --encoding UTF-16LE.";
                return Err(input.line_error(1, sentence));
            }
            None => input
                .detect_encoding()
                .map_err(|error| input.error(&error))?,
        };
        Ok(input)
    }

    /// Chooses between UTF-8 and CP949. Any other guess may as well be UTF-8 with one wrong byte,
    /// so such a file is refused at that byte.
    fn detect_encoding(&self) -> io::Result<&'static Encoding> {
        let mut detector = EncodingDetector::new(Iso2022JpDetection::Deny);
        let mut lines = BufReader::new((self.open)()?);
        let mut line = Vec::new();
        let mut sampled = 0;
        let mut is_all_hangul = true;
        while sampled < SAMPLE_BYTES
            && (&mut lines)
                .take(CHUNK_BYTES as u64)
                .read_until(b'\n', &mut line)?
                > 0
        {
            if detector.feed(&line, false) {
                sampled += line.len();
                let mut pairs = line.split(u8::is_ascii).flat_map(|word| word.chunks(2));
                is_all_hangul &= pairs.all(|pair| matches!(pair, [0xb0..=0xc8, 0xa1..=0xfe]));
            }
            line.clear();
        }

        // One word is too little for the detector, which takes 서울 for Cyrillic.
        let guess = detector.guess(None, Utf8Detection::Allow);
        let is_korean = guess == EUC_KR || (guess != UTF_8 && is_all_hangul);
        Ok(if is_korean { EUC_KR } else { UTF_8 })
    }

    /// Tells whether the file's encoding is one for Korean, Japanese or Chinese.
    pub(crate) fn is_east_asian(&self) -> bool {
        [EUC_KR, EUC_JP, SHIFT_JIS, GBK, GB18030, BIG5].contains(&self.encoding)
    }

    /// Returns the common name of the file's character encoding.
    pub(crate) fn encoding(&self) -> &'static str {
        name_of(self.encoding)
    }

    /// Opens the input from its start, transcoding it to UTF-8. Reading a large input shows a
    /// progress bar labelled `activity` on the terminal.
    pub(crate) fn text(&self, activity: &'static str) -> io::Result<impl BufRead + use<>> {
        let bar = if self.length < BAR_BYTES_MIN {
            ProgressBar::hidden()
        } else {
            ProgressBar::new(self.length)
        };
        let style =
            ProgressStyle::with_template("{msg} {wide_bar} {percent}% {eta}").expect("it is valid");
        let bar = bar
            .with_style(style)
            .with_message(activity)
            .with_finish(ProgressFinish::AndClear);
        Ok(BufReader::new(DecodingReader {
            bytes: BufReader::with_capacity(CHUNK_BYTES, bar.wrap_read((self.open)()?)),
            decoder: Some(self.encoding.new_decoder()),
            decoded: io::Cursor::default(),
            line: 1,
            last_byte: b'\n',
            keeps_line_breaks: self.keeps_line_breaks,
        }))
    }

    /// Formats an error from reading or decoding the file as a message with the file's name.
    pub(crate) fn error(&self, error: &io::Error) -> String {
        match error.kind() {
            io::ErrorKind::InvalidData => format!("{}, {error}", self.name),
            _ => format!("{} cannot be read: {error}", self.name),
        }
    }

    /// Formats an error message with the file's name and a line number.
    pub(crate) fn line_error(&self, line: u64, sentence: impl std::fmt::Display) -> String {
        self.error(&invalid_data_error(line, sentence))
    }
}

/// Builds an `InvalidData` error from a line number and a message. [`Input::error`] later adds the
/// file's name.
pub(crate) fn invalid_data_error(line: u64, sentence: impl std::fmt::Display) -> io::Error {
    io::Error::new(
        io::ErrorKind::InvalidData,
        format!("line {line}: {sentence}"),
    )
}

/// Builds the error for a record that begins at `line` and exceeds [`RECORD_BYTES_MAX`].
pub(crate) fn too_large_error(line: u64) -> io::Error {
    let mebibytes = RECORD_BYTES_MAX >> 20;
    let sentence = format!("the record that begins here has more than {mebibytes} MiB.");
    invalid_data_error(line, sentence)
}

/// Yields the lines of a text without their endings, and fails at one that is too long for a
/// record.
pub(crate) fn lines(mut text: impl BufRead) -> impl Iterator<Item = io::Result<String>> {
    (1..).map_while(move |number| {
        let mut rest = (&mut text).take(RECORD_BYTES_MAX);
        let line = (&mut rest).lines().next();
        if rest.limit() == 0 {
            Some(Err(too_large_error(number)))
        } else {
            line
        }
    })
}

/// Opens `path`, or standard input for `-`, as a file that can be read repeatedly. A pipe can be
/// read only once, so it is copied to a temporary file.
fn open_seekable(path: &str) -> io::Result<File> {
    let mut pipe: Box<dyn Read> = match path {
        "-" => Box::new(io::stdin()),
        _ => match File::open(path)? {
            file if file.metadata()?.is_file() => return Ok(file),
            pipe => Box::new(pipe),
        },
    };
    let mut copy = tempfile::tempfile()?;
    io::copy(&mut pipe, &mut copy)?;
    Ok(copy)
}

/// Returns the encoding's name for messages. `EUC_KR` is shown as `CP949`, the Windows superset
/// that it really decodes.
fn name_of(encoding: &'static Encoding) -> &'static str {
    if encoding == EUC_KR {
        "CP949"
    } else {
        encoding.name()
    }
}

/// A reader that decodes bytes to UTF-8, failing on malformed input, and ends each line with LF,
/// the last one too.
struct DecodingReader<R> {
    bytes: R,
    /// `None` after the last byte.
    decoder: Option<Decoder>,
    decoded: io::Cursor<Vec<u8>>,
    line: u64,
    last_byte: u8,
    /// A CR passes like any other letter.
    keeps_line_breaks: bool,
}

impl<R: BufRead> DecodingReader<R> {
    /// Decodes the next chunk. Returns false after the last one.
    fn decode(&mut self) -> io::Result<bool> {
        let Some(decoder) = &mut self.decoder else {
            return Ok(false);
        };
        let bytes = self.bytes.fill_buf()?;
        let is_last = bytes.is_empty();
        let mut text = String::with_capacity(4 * bytes.len() + 16);
        let (result, read) =
            decoder.decode_to_string_without_replacement(bytes, &mut text, is_last);
        self.bytes.consume(read);

        let name = name_of(decoder.encoding());
        let mut decoded = self.with_line_feeds(text.into_bytes());
        if let DecoderResult::Malformed(..) = result {
            let advice =
                "Name the file's encoding, as in --encoding CP949, windows-1252, Shift_JIS or GBK.";
            return Err(invalid_data_error(
                self.line,
                format_args!("the text is not {name}. {advice}"),
            ));
        }

        if is_last {
            let has_ended =
                self.last_byte == b'\n' || self.last_byte == b'\r' && !self.keeps_line_breaks;
            if !has_ended {
                decoded.push(b'\n');
            }
            self.decoder = None;
        }
        self.decoded = io::Cursor::new(decoded);
        Ok(true)
    }

    /// Turns the line breaks of the next piece of text into LF, and counts them.
    fn with_line_feeds(&mut self, mut text: Vec<u8>) -> Vec<u8> {
        let follows_return = self.last_byte == b'\r';
        self.last_byte = text.last().copied().unwrap_or(self.last_byte);
        if !self.keeps_line_breaks && (follows_return || text.contains(&b'\r')) {
            let mut changed = Vec::with_capacity(text.len() + 1);
            let mut start = 0;
            for end in memchr::memchr_iter(b'\r', &text).chain([text.len()]) {
                let mut piece = &text[start..end];
                if start > 0 || follows_return {
                    piece = piece.strip_prefix(b"\n").unwrap_or(piece);
                }
                changed.extend_from_slice(piece);
                if end < text.len() {
                    changed.push(b'\n');
                }
                start = end + 1;
            }
            text = changed;
        }
        self.line += memchr::memchr_iter(b'\n', &text).count() as u64;
        text
    }
}

impl<R: BufRead> Read for DecodingReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.decoded.fill_buf()?.is_empty() && self.decode()? {}
        self.decoded.read(buffer)
    }
}
