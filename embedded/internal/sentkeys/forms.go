package sentkeys

import (
	"cmp"
	"errors"
	"regexp"
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
)

// forms recognizes the keys of every version of one operation.
type forms struct {
	versions   []*operation.Contract
	templates  []template // of business keys
	hasCalls   bool       // a version has the kind "caller"
	separators callSeparators
}

var sampleKey = events.IdempotencyKey("ek_" + events.DigestBytes(nil))

func formsOf(s *aggregate.State, o events.OperationName, logged *aggregate.OperationKeys) (f forms) {
	for _, v := range s.Operations() {
		c := v.Contract
		if c.Name != o {
			continue
		}
		f.versions = append(f.versions, c)
		f.hasCalls = f.hasCalls || c.Kind == operation.KindCaller
		if c.Unique != nil {
			f.templates = append(f.templates, newTemplate(c.Unique))
		}
	}
	if f.hasCalls {
		f.separators = findCallSeparators(logged.EscapedCalls)
	}
	return f
}

// describe names the keys that the newest version has.
func (f forms) describe() string {
	c := f.versions[len(f.versions)-1]
	text := "an idempotency key like " + string(c.KeySent(sampleKey))
	if f.hasCalls {
		text = "the key of a call, or " + text
	}
	if c.Unique != nil {
		text += ", or a business key of the form " + c.Unique.Key
	}
	return text
}

// A key is what one line means. A UUID can be every kind of key, and other text can be none.
type key struct{ idempotency, business, call string }

// A listedKey is a key with its readings.
type listedKey struct {
	key
	businessKeys, calls []string
	// copies is the number of its lines, apart from one that may be a heading. An action that was returned and performed
	// again has one business key for two idempotency keys.
	copies int
}

func (f forms) withReadings(k key) (l listedKey, err error) {
	l.key = k
	l.businessKeys, err = f.businessReadings(k.business)
	if err != nil {
		return l, err
	}
	l.calls, err = f.separators.readings(k.call)
	return l, err
}

// otherReadings counts the readings apart from the line itself.
func (k listedKey) otherReadings() int { return max(0, len(k.businessKeys)-1) + max(0, len(k.calls)-1) }

var (
	ledgerKeyStart = regexp.MustCompile(`\bek_[0-9a-f]{4}|ek_[0-9a-f]{16}`)
	hexRun         = regexp.MustCompile(`[0-9a-f]{16}|[0-9a-f]{8}\W[0-9a-f]{4}\W[48]`)
	standardKey    = regexp.MustCompile(`^([0-9a-f]{32}|[0-9a-f]{40}|[0-9a-f]{8}-[0-9a-f]{4}-[48][0-9a-f]{3}-[0-9a-f]{4}-[0-9a-f]{12})$`)
	roundedNumber  = regexp.MustCompile(`\d[.,]\d+e\+\d\d$`)

	errDamaged    = errors.New("contains only a part of a key, or other text beside it; keep one whole key on each line")
	errRounded    = errors.New("has a number that a spreadsheet has rounded; export the keys again, as text")
	errUnreadable = errors.New("has an invisible or damaged character, or is too long for a key; export the keys again")
	errColumns    = errors.New("seems to have several columns; keep only the column of keys, and put a key that contains a " +
		"comma or another delimiter in double quotes")
)

// parse returns the meaning of a line. It fails if the line may be a key that it would misread.
func (f forms) parse(l line) (k key, err error) {
	text := operation.NormalizeKey(l.text)
	k.idempotency = f.idempotencyKey(text)
	if strings.HasPrefix(k.idempotency, "ek_") {
		return k, nil
	}
	if ledgerKeyStart.MatchString(text) {
		return k, errDamaged
	}
	if k.business, err = f.businessKey(text, l.isQuoted); err != nil {
		return k, err
	}
	if f.hasCalls {
		return k.withCall(l)
	}
	if k == (key{}) && f.resemblesKey(text) {
		return k, errDamaged
	}
	return k, nil
}

// idempotencyKey also accepts every format without a prefix or suffix, because the missing history
// may have registered another version.
func (f forms) idempotencyKey(text string) string {
	return cmp.Or(f.registeredKey(text), standardKey.FindString(text))
}

func (f forms) registeredKey(text string) string {
	for _, c := range f.versions {
		if key := c.ParseKeySent(text); key != "" {
			return key
		}
	}
	return ""
}

func (f forms) businessKey(text string, isQuoted bool) (string, error) {
	i := slices.IndexFunc(f.templates, func(t template) bool { return t.fits(text) })
	if i < 0 {
		return "", nil
	}
	values := strings.Join(f.templates[i].pattern.FindStringSubmatch(text)[1:], "")
	switch {
	case !isQuoted && strings.ContainsAny(values, delimiters):
		return "", errColumns
	case roundedNumber.MatchString(values):
		return "", errRounded
	case !operation.IsBusinessKey(text), strings.ContainsRune(text, '\ufffd'):
		return "", errUnreadable
	}
	return text, nil
}

func (f forms) resemblesKey(text string) bool {
	if hexRun.MatchString(text) {
		return true
	}
	return slices.ContainsFunc(f.templates, func(t template) bool { return t.pattern.MatchString(text) })
}

const headingWords = "already business external id ids idempotency identifier key keys name no number paid payment ref reference " +
	"request sent transaction unique value"

var word = regexp.MustCompile(`[\pL\pN]+`)

// isHeading reports whether a line consists of words that name a column of keys. Any other text could
// be a value that lacks the rest of its business key.
func (f forms) isHeading(l line) bool {
	names := headingWords
	for _, c := range f.versions {
		if c.Unique != nil {
			names += " " + operation.NormalizeKey(c.Unique.Key)
		}
	}
	known := word.FindAllString(names, -1)
	return !slices.ContainsFunc(word.FindAllString(operation.NormalizeKey(l.text), -1), func(w string) bool {
		return !slices.Contains(known, w) || strings.ContainsAny(w, "0123456789")
	})
}
