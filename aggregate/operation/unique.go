package operation

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/cases"
	"golang.org/x/text/unicode/norm"
	"golang.org/x/text/unicode/rangetable"

	"github.com/effectd/effectd/events"
)

// Unique declares an operation's business key. The key is built from exposed payload fields and
// identifies a real-world action, such as paying a particular invoice (specification section 7).
type Unique struct {
	Key string // template for the key, as written in the operation file
	// Within is how long the key stays reserved for an effect that has succeeded. Zero means
	// forever.
	Within time.Duration
	// Approval selects how duplicates are handled. If it is true, a duplicate waits for approval.
	// Otherwise, the duplicate is refused.
	Approval bool
	// Approvals is the number of approvers that a duplicate needs, and Approvers is the group that
	// they must belong to. By default, any one approver is enough.
	Approvals int
	Approvers string
	// Since is the version for which the owner accepts that earlier effects lack the key, or zero.
	Since int64

	template     *template
	line, column int
}

// Pattern returns an unanchored pattern for the normalized keys, with a group for each expression.
func (u *Unique) Pattern() *regexp.Regexp {
	var parts []string
	for _, part := range u.template.parts {
		if part.program != nil {
			parts = append(parts, "(.+)")
		} else {
			parts = append(parts, regexp.QuoteMeta(NormalizeKey(part.literal)))
		}
	}
	return regexp.MustCompile(strings.Join(parts, ""))
}

// maxBusinessKeyLen is the maximum length of a normalized business key, in bytes.
const maxBusinessKeyLen = 1024

func (c *compiler) parseUniqueSection(n *node, l *exprCompiler, out *Contract) *Unique {
	if n == nil || c.format < 3 {
		return nil
	}
	keys := c.withFormat4Keys([]string{"key", "within", "duplicate"}, "approvers", "approvals")
	if c.format >= 9 {
		keys = append(keys, "since")
	}
	s := c.parseSection(n, keys...)
	key := s.requireField("key")
	u := &Unique{
		Within:   c.parseDurationValue(s.get("within"), time.Second, maxRetention, 0),
		Approval: c.parseEnumValue(s.get("duplicate"), "refuse", "approval") == "approval",
		Since:    c.parseIntValue(s.get("since"), 1, max(out.Version, 1), 0),
		template: c.compileTargetTemplate(key, l, varPayload, out.Exposes, func(string) func(string) (string, error) { return normalizeKeyValue }),
	}
	c.refuseMinutes(s.get("within"))
	u.Approvals, u.Approvers = int(c.parseIntValue(s.get("approvals"), 1, events.MaxApprovals, 0)), c.parseTokenValue(s.get("approvers"))
	for _, name := range []string{"approvers", "approvals"} {
		if who := s.get(name); who != nil && !u.Approval {
			c.errorf(who, "this setting requires \"duplicate: approval\"")
		}
	}
	if u.template == nil {
		return u
	}
	u.Key, u.line, u.column = key.text, key.line, key.column
	// later is true if another expression comes after parts[i]
	parts, later := u.template.parts, false
	for i := len(parts) - 1; i >= 0; i-- {
		if parts[i].program == nil {
			if _, err := normalizeKeyPart(parts[i].literal); err != nil {
				c.errorf(key, "%s", err)
			}
			continue
		}
		if later && parts[i+1].program == nil {
			parts[i].escape = newSeparatorEscaper(parts[i+1].literal[0])
		}
		later = true
	}
	if !strings.Contains(u.Key, "${") {
		c.warn(key, "the key is the same for every payload, so every effect is a duplicate of the first",
			"include the payload fields that identify the action, as in invoice/${payload.invoice}")
	}
	return u
}

// newSeparatorEscaper returns the escape function for a value that is followed by `separator` and
// another value. Without escaping, the values ("a/b", "c") and ("a", "b/c") would produce the same
// key.
func newSeparatorEscaper(separator byte) func(string) (string, error) {
	if separator >= utf8.RuneSelf || separator == '%' || separator != '_' && isWordChar(separator) {
		return normalizeKeyValue
	}
	escaper := strings.NewReplacer("%", "%25", string(rune(separator)), fmt.Sprintf("%%%02x", separator))
	return func(value string) (string, error) {
		value, err := normalizeKeyValue(value)
		return escaper.Replace(value), err
	}
}

// BusinessKey returns a payload's normalized business key, or "" if the contract does not declare a
// business key. It reads only exposed fields. Errors never contain payload values.
func (c *Contract) BusinessKey(p Payload) (string, error) {
	if c.Unique == nil {
		return "", nil
	}
	key, err := c.Unique.template.render(c.newScope(Input{Payload: p}), nil)
	if err == nil {
		key, err = normalizeKeyPart(key)
	}
	switch {
	case err != nil:
		return "", renderError{key: "unique.key", cause: err}
	case key == "":
		return "", renderError{key: "unique.key", cause: errors.New("the key is empty")}
	case len(key) > maxBusinessKeyLen:
		return "", renderError{key: "unique.key", cause: fmt.Errorf("the key is longer than %d bytes", maxBusinessKeyLen)}
	}
	return key, nil
}

// BusinessKeyFor returns the business key that c gives to an effect of the version `own`, whose
// exposed fields are given. It fails if the key reads a field that `own` does not expose,
// because treating that field as absent could give a duplicate a different key.
func (c *Contract) BusinessKeyFor(own *Contract, exposed map[string]any) (string, error) {
	if field := c.KeyFieldHiddenBy(own); field != "" {
		return "", fmt.Errorf("unique.key of version %d reads payload.%s, which version %d does not expose; use version %d",
			c.Version, field, own.Version, c.Version)
	}
	return c.BusinessKey(Payload{value: exposed})
}

// KeyFieldHiddenBy returns a payload field that c's business key reads and that the version `own`
// does not expose, or "" if there is none.
func (c *Contract) KeyFieldHiddenBy(own *Contract) string {
	if c.Unique == nil {
		return ""
	}
	for _, part := range c.Unique.template.parts {
		if part.program == nil {
			continue
		}
		for _, field := range part.program.fields {
			if !slices.Contains(own.Exposes, field) {
				return field
			}
		}
	}
	return ""
}

// keyCharacters are the characters that are assigned in the Unicode version of keys. That version is
// fixed, because Go's tables change between releases, and every program that reads the log must
// compute the same key (invariant O1). Unicode never changes the normal form of an assigned character.
var keyCharacters = rangetable.Assigned("15.0.0")

func isUnassigned(r rune) bool { return r >= utf8.RuneSelf && !unicode.Is(keyCharacters, r) }

// NormalizeKey returns text in the form in which business keys are stored and compared: NFKC,
// case-folded and trimmed. Characters that Unicode 15.0 lacks stay as they are.
func NormalizeKey(text string) string {
	if !strings.ContainsFunc(text, func(r rune) bool { return r >= utf8.RuneSelf }) {
		return strings.ToLower(strings.TrimSpace(text))
	}
	var key strings.Builder
	for i := strings.IndexFunc(text, isUnassigned); i >= 0; i = strings.IndexFunc(text, isUnassigned) {
		_, size := utf8.DecodeRuneInString(text[i:])
		key.WriteString(foldText(text[:i]) + text[i:i+size])
		text = text[i+size:]
	}
	return strings.TrimSpace(key.String() + foldText(text))
}

// foldText decomposes the text first, so that case folding gives the same result for composed and
// decomposed characters.
func foldText(text string) string {
	return norm.NFKC.String(strings.Map(foldCherokee, cases.Fold().String(norm.NFKD.String(text))))
}

// IsBusinessKey reports whether text is normalized, and has only what a business key can contain.
func IsBusinessKey(text string) bool {
	key, err := normalizeKeyValue(text)
	return err == nil && key == text && len(key) <= maxBusinessKeyLen
}

// foldCherokee maps Cherokee letters to upper case, which is their case-folded form in Unicode.
// This works around the `cases` package, which swaps their case instead.
func foldCherokee(r rune) rune {
	if unicode.Is(unicode.Cherokee, r) {
		return unicode.ToUpper(r)
	}
	return r
}

// normalizeKeyValue is like [normalizeKeyPart] for the value of an expression. It also rejects an
// empty value, because an empty value cannot identify an action.
func normalizeKeyValue(value string) (string, error) {
	value, err := normalizeKeyPart(value)
	if err == nil && value == "" {
		return "", errors.New("one of the values that make up the key is empty")
	}
	return value, err
}

// normalizeKeyPart normalizes a business key or one of its values. It rejects invisible characters,
// which would make two keys differ although they look the same. It also rejects unassigned code
// points, because a later version of Unicode may normalize them differently.
func normalizeKeyPart(text string) (string, error) {
	text = NormalizeKey(text)
	for _, r := range text {
		if events.IsInvisible(r) || !unicode.IsGraphic(r) || isUnassigned(r) {
			return "", errors.New("the key contains an invisible or unassigned Unicode character")
		}
	}
	return text, nil
}

// UniquePosition returns the line and column of unique.key, or the start of the document if the
// contract has no such key.
func (c *Contract) UniquePosition() (line, column int) {
	if c.Unique == nil {
		return 1, 1
	}
	return c.Unique.line, c.Unique.column
}
