package cli

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// maxDocumentBytes limits the size of JSON read from a file or standard input. The limit is several
// times the maximum request size, because whitespace is removed before sending.
const maxDocumentBytes = 16 << 20

var errDocumentTooLarge = errors.New("the input is larger than 16 MiB")

// readDocument reads r until EOF. It returns errDocumentTooLarge if the input exceeds
// maxDocumentBytes.
func readDocument(r io.Reader) ([]byte, error) {
	raw, err := io.ReadAll(io.LimitReader(r, maxDocumentBytes+1))
	if len(raw) > maxDocumentBytes {
		return nil, errDocumentTooLarge
	}
	return raw, err
}

// ReadJSON reads a JSON argument and returns it in canonical form. The argument can be literal
// JSON, `@FILE` to read from a file, or "-" to read from standard input.
func (e *Env) ReadJSON(field, text string) (events.Raw, error) {
	raw := []byte(text)
	var err error
	switch {
	case text == "-":
		raw, err = readDocument(e.In)
	case strings.HasPrefix(text, "@"):
		var file *os.File
		if file, err = os.Open(e.ResolvePath(text[1:])); err == nil {
			raw, err = readDocument(file)
			err = errors.Join(err, file.Close())
		}
	}
	if errors.Is(err, errDocumentTooLarge) {
		return nil, wire.FieldError(wire.RecordTooLarge, field, err.Error())
	}
	if err == nil {
		raw, err = events.PlainText(raw)
	}
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", field, err)
	}
	canonical, err := events.Canonicalize(raw)
	if err != nil {
		return nil, wire.FieldError(wire.InvalidPayload, field, err.Error())
	}
	return canonical, nil
}

// ToGuarantees converts the values of a flag, without validating them.
func ToGuarantees(names []string) (out []events.Guarantee) {
	for _, name := range names {
		out = append(out, events.Guarantee(name))
	}
	return out
}
