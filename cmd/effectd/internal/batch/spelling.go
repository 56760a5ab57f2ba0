package batch

import (
	"regexp"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/encoding/charmap"

	"github.com/effectd/effectd/aggregate/operation"
)

var leadingZeros = regexp.MustCompile(`(^|\D)0+(\d)`)

// fold returns the same text for steps that differ only in case, spaces, leading zeros, invisible
// characters, the kind of dash, or the apostrophe that marks text in a spreadsheet.
func fold(step string) string {
	step = strings.Map(func(r rune) rune {
		switch {
		case unicode.IsSpace(r), unicode.Is(unicode.Cf, r):
			return -1
		case unicode.Is(unicode.Dash, r):
			return '-'
		}
		return r
	}, operation.NormalizeKey(step))
	return leadingZeros.ReplaceAllString(strings.TrimPrefix(step, "'"), "$1$2")
}

// A trace is what remains of a step after a spreadsheet has converted it. Two steps with the same key
// and different forms may have been one cell.
type trace struct{ key, form string }

const datePart = `(\d{1,4}|(jan|feb|mar|mär|mrz|apr|ma[iy]|jun|jul|aug|sep|o[ck]t|nov|de[cz])[a-z]*)`

var (
	date         = regexp.MustCompile(`(?i)^(` + datePart + `([-./:, T]+` + datePart + `){1,5}\.?( [AP]M|Z)?|[34]\d{4})$`)
	number       = regexp.MustCompile(`^\+?\d[\d.,' ]*$`)
	longNumber   = regexp.MustCompile(`^0*[1-9]\d{14}(\d+)$`)
	power        = regexp.MustCompile(`^\d+[Ee]\d\d?$`)
	zeroDecimals = regexp.MustCompile(`([.,]\d*?)0+$`)
	digits       = regexp.MustCompile(`\d+`)
	year         = regexp.MustCompile(`\d{4}`)
	notDigits    = regexp.MustCompile(`\D+`)
	letters      = regexp.MustCompile(`\pL+`)
	notASCII     = regexp.MustCompile(`([^[:ascii:]]|\?)+`)
)

func tracesOf(step string) (all []trace) {
	if date.MatchString(step) { // 1-2 becomes 02. Jan
		layout := digits.ReplaceAllString(year.ReplaceAllString(letters.ReplaceAllString(step, "m"), "y"), "0")
		all = append(all, trace{"date", layout})
	}
	if number.MatchString(step) { // 1001 becomes 1,001.00, and 7.10 becomes 7,1
		for _, text := range []string{step, zeroDecimals.ReplaceAllString(step, "$1")} {
			all = append(all, trace{"number " + strings.TrimLeft(notDigits.ReplaceAllString(text, ""), "0"), step})
		}
	}
	if power.MatchString(step) { // 12E3 becomes 12000
		n, _ := strconv.ParseFloat(step, 64)
		all = append(all, trace{"number " + strconv.FormatFloat(n, 'f', -1, 64), step})
	}
	if m := longNumber.FindStringSubmatch(step); m != nil { // the digits after the 15th are cut or rounded
		n, _ := strconv.ParseFloat(step, 64)
		isRound := strconv.FormatBool(strings.Trim(m[1], "0") == "")
		all = append(all, trace{"cut " + strings.TrimLeft(step, "0")[:14], isRound}, trace{"rounded " + strconv.FormatFloat(n, 'e', 13, 64), isRound})
	}
	if notASCII.MatchString(step) { // Müller becomes M?ller or MÃ¼ller
		all = append(all, trace{"text " + fold(notASCII.ReplaceAllString(step, "?")), encodingForm(step)})
	}
	return all
}

// encodingForm is the same for two intact names in one alphabet, and changes if a name is read in the wrong encoding.
func encodingForm(step string) string {
	if strings.ContainsAny(step, "?\uFFFD") {
		return step
	}
	for _, page := range []*charmap.Charmap{charmap.Windows1250, charmap.Windows1251, charmap.Windows1252, charmap.Windows1253,
		charmap.Windows1254, charmap.Windows1257, charmap.Macintosh, charmap.CodePage437, charmap.CodePage850} {
		if raw, err := page.NewEncoder().String(step); err == nil && utf8.ValidString(raw) {
			return step
		}
	}
	// Read as Windows-1252, the letters of DOS and Mac OS become rare characters.
	if _, err := charmap.Windows1252.NewEncoder().String(step); err != nil {
		return "unicode"
	}
	return "western " + commonWestern.ReplaceAllString(step, "")
}

var commonWestern = regexp.MustCompile(`[[:ascii:]À-ÿ]+`)
