package guard

import (
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"
)

const maxNameBytes = 64

// CheckName checks a server's name. The error continues a sentence whose subject is the name.
func CheckName(name string) error {
	if name == "" || len(name) > maxNameBytes || !utf8.ValidString(name) || strings.ContainsFunc(name, unicode.IsControl) {
		return fmt.Errorf("must be printable text of at most %d bytes", maxNameBytes)
	}
	return nil
}
