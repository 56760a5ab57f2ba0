package backupstore

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"sync"

	"github.com/klauspost/compress/zstd"
)

const (
	// frameBytes is the uncompressed size at which a frame ends.
	frameBytes = 1 << 20
	// maxLineBytes is larger than any entry.
	maxLineBytes = 16 << 20
)

var encoder = sync.OnceValue(func() *zstd.Encoder {
	// The options are known to be valid.
	z, _ := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithWindowSize(frameBytes))
	return z
})

// A lineWriter compresses lines into zstd frames.
type lineWriter struct{ text, frames []byte }

func (w *lineWriter) add(line []byte) {
	w.text = append(append(w.text, line...), '\n')
	if len(w.text) >= frameBytes {
		w.flush()
	}
}

func (w *lineWriter) flush() []byte {
	if len(w.text) > 0 {
		w.frames, w.text = encoder().EncodeAll(w.text, w.frames), w.text[:0]
	}
	return w.frames
}

// A lineReader reads the lines in zstd frames, without decompressing all of them at once.
type lineReader struct {
	lines *bufio.Scanner
	close func()
}

func newLineReader(frames []byte) (*lineReader, error) {
	z, err := zstd.NewReader(bytes.NewReader(frames), zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(maxLineBytes))
	if err != nil {
		return nil, err
	}
	lines := bufio.NewScanner(z)
	lines.Buffer(make([]byte, 64<<10), maxLineBytes)
	return &lineReader{lines, z.Close}, nil
}

// next returns the next line in a newly allocated slice, or [io.EOF].
func (r *lineReader) next() ([]byte, error) {
	if r.lines.Scan() {
		return bytes.Clone(r.lines.Bytes()), nil
	}
	if err := r.lines.Err(); err != nil {
		return nil, errors.New("decompress: " + err.Error()) // a truncated frame must not match io.EOF
	}
	return nil, io.EOF
}
