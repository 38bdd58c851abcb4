//! Bytes of a fuzzer as a source of choices.

/// The maximum number of steps per input, which keeps runs short.
const STEPS: usize = 256;

/// The bytes that are left. Once they end, every number is zero.
pub(crate) struct Input<'a> {
    rest: &'a [u8],
    steps: usize,
}

impl<'a> Input<'a> {
    pub(crate) const fn new(rest: &'a [u8]) -> Self {
        Self { rest, steps: 0 }
    }

    /// Returns the opcode of the next step, or `None` when the input or the step limit is
    /// exhausted.
    pub(crate) fn verb(&mut self) -> Option<u8> {
        self.steps += 1;
        (self.steps <= STEPS && !self.rest.is_empty()).then(|| self.byte())
    }

    pub(crate) fn byte(&mut self) -> u8 {
        let Some((first, rest)) = self.rest.split_first() else { return 0 };
        self.rest = rest;
        *first
    }

    pub(crate) fn below(&mut self, end: u8) -> u8 {
        self.byte() % end
    }

    pub(crate) fn index(&mut self, end: usize) -> usize {
        usize::from(self.byte()) % end
    }

    pub(crate) fn flag(&mut self) -> bool {
        self.byte() & 1 == 1
    }

    pub(crate) fn short(&mut self) -> u16 {
        u16::from_be_bytes([self.byte(), self.byte()])
    }

    /// A number of any size; small and very large ones are likely.
    pub(crate) fn number(&mut self) -> u64 {
        match self.byte() {
            small @ 0..=0xef => small.into(),
            0xf0..=0xf7 => self.short().into(),
            0xf8..=0xfb => (0..8).fold(0, |n, _| n << 8 | u64::from(self.byte())),
            top => u64::MAX - u64::from(0xff - top),
        }
    }

    /// Takes up to 255 bytes.
    pub(crate) fn bytes(&mut self) -> &'a [u8] {
        let length = usize::from(self.byte()).min(self.rest.len());
        let (taken, rest) = self.rest.split_at(length);
        self.rest = rest;
        taken
    }

    pub(crate) const fn rest(&self) -> &'a [u8] {
        self.rest
    }
}
