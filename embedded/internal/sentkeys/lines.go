package sentkeys

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"unicode"

	unicodeencoding "golang.org/x/text/encoding/unicode"

	"github.com/effectd/effectd/events"
)

// delimiters separate the columns of a table.
const delimiters = ",;\t|"

// A line is a line of the file that is not blank, without its padding and quotation marks.
type line struct {
	number   int
	text     string
	exact    string // the text with any spaces inside the quotation marks
	isQuoted bool
}

// readLines accepts UTF-8, UTF-16 with a byte-order mark, and the line endings of every system.
func readLines(saved []byte) (lines []line, err error) {
	if bytes.HasPrefix(saved, []byte("PK\x03\x04")) {
		return nil, errors.New("the file is a workbook or a ZIP archive; save the column of keys as text or CSV")
	}
	if decoded, err := unicodeencoding.UTF16(unicodeencoding.LittleEndian, unicodeencoding.ExpectBOM).NewDecoder().Bytes(saved); err == nil {
		if before, _, isDamaged := bytes.Cut(decoded, []byte("\uFFFD")); isDamaged {
			return nil, fmt.Errorf("line %d: the text is damaged or cut off; export the keys again", 1+bytes.Count(before, []byte("\n")))
		}
		saved = decoded
	}
	plain, err := events.PlainText(saved)
	if err != nil {
		return nil, err
	}
	for i, text := range strings.Split(strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(string(plain)), "\n") {
		l := line{number: i + 1}
		l.exact, l.isQuoted = unquote(strings.TrimFunc(text, isPadding))
		l.text = strings.TrimSpace(l.exact)
		if l.text != "" {
			lines = append(lines, l)
		}
	}
	return lines, nil
}

// isPadding includes the delimiters, which a spreadsheet writes for empty columns.
func isPadding(r rune) bool {
	return unicode.IsSpace(r) || events.IsInvisible(r) || strings.ContainsRune(delimiters, r)
}

// unquote returns the content of a line that is one quoted CSV field, and any other line unchanged.
func unquote(text string) (_ string, isQuoted bool) {
	inner, isOpened := strings.CutPrefix(text, `"`)
	inner, isClosed := strings.CutSuffix(inner, `"`)
	if !isOpened || !isClosed || strings.Contains(strings.ReplaceAll(inner, `""`, ""), `"`) {
		return text, false
	}
	return strings.ReplaceAll(inner, `""`, `"`), true
}

// Lines returns the lines of a file from which [Read] reads the given keys, in the forms that a log has.
func Lines(idempotencyKeys, businessKeys []string) (lines []string) {
	for _, key := range idempotencyKeys {
		lines = append(lines, "ek_"+strings.TrimPrefix(key, "ek_"))
	}
	for _, key := range businessKeys {
		if strings.ContainsAny(key, delimiters+`"`) {
			key = `"` + strings.ReplaceAll(key, `"`, `""`) + `"`
		}
		lines = append(lines, key)
	}
	return lines
}
