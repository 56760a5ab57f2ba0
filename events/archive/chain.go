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

// FindBreak returns the number of the first line in an uncompressed export that does not contain
// the previous line's digest, or 0 if the chain is intact. An incomplete last line is ignored.
// FindBreak does not decode or validate entries, so it finds damage much faster than a [Reader].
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
