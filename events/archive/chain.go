package archive

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"os"

	"github.com/effectd/effectd/events"
)

// FindBreak returns the number of the first line of an uncompressed export that does not contain
// the digest of the line before it, or 0 if there is none. It ignores an incomplete last line. It
// decodes nothing, so it finds damage much faster than a [Reader], but does not validate entries.
func FindBreak(ctx context.Context, name string) (line uint64, err error) {
	f, err := os.Open(name)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	in := bufio.NewReaderSize(f, maxLineBytes+1)
	for prev := events.ZeroDigest; ctx.Err() == nil; {
		line++
		text, err := in.ReadSlice('\n')
		switch {
		case errors.Is(err, io.EOF):
			return 0, nil
		case errors.Is(err, bufio.ErrBufferFull), err == nil && !bytes.Contains(text, []byte(prev)):
			return line, nil
		case err != nil:
			return 0, err
		}
		prev = events.DigestBytes(text[:len(text)-1])
	}
	return 0, ctx.Err()
}
