package home

import (
	"errors"
	"fmt"
	"os"

	"github.com/effectd/effectd/events"
)

// ReadText reads a text file and strips any byte-order mark. If the file is not UTF-8, the error
// includes the file name.
func ReadText(file string) ([]byte, error) {
	saved, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	return decodeText(file, saved)
}

// decodeText is like [ReadText] for content that has already been read.
func decodeText(file string, saved []byte) ([]byte, error) {
	text, err := events.PlainText(saved)
	if notUTF8, ok := errors.AsType[*events.NotUTF8Error](err); ok {
		return nil, fmt.Errorf("%s:%d: %s", file, notUTF8.Line, notUTF8.Says())
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	return text, nil
}

// ReadPolicy reads a policy file and normalizes its line endings to LF.
func ReadPolicy(file string) ([]byte, error) {
	text, err := ReadText(file)
	return events.UnixLines(text), err
}
