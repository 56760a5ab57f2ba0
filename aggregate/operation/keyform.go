package operation

import (
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/effectd/effectd/events"
)

// Some services accept idempotency keys only in a certain length or format. The ledger always
// stores the full key, but a contract can specify a different format to send to the service. Every
// format retains at least 122 bits of the key's digest, so keys remain unique.

// keyFormatters maps each idempotency.format placeholder to a function that formats the key's 64
// hex digits.
var keyFormatters = map[string]func(hex string) string{
	"key":   func(hex string) string { return "ek_" + hex },
	"hex32": func(hex string) string { return hex[:32] },
	"hex40": func(hex string) string { return hex[:40] },
	"uuid":  formatUUIDv8,
	"uuid4": formatUUIDv4,
}

// formatUUIDv8 formats the key as a version 8 UUID. RFC 9562 reserves that version for UUIDs whose
// contents are defined by the implementation.
func formatUUIDv8(hex string) string {
	variant := "89ab"[strings.IndexByte("0123456789abcdef", hex[16])%4]
	return hex[:8] + "-" + hex[8:12] + "-8" + hex[13:16] + "-" + string(variant) + hex[17:20] + "-" + hex[20:32]
}

// formatUUIDv4 is like [formatUUIDv8], but sets the version bits of a random UUID, for services
// that accept only version 4.
func formatUUIDv4(hex string) string {
	id := formatUUIDv8(hex)
	return id[:14] + "4" + id[15:]
}

// A keyTemplate is a parsed `idempotency.format` template. It consists of a placeholder for the key
// and the literal text before and after the placeholder.
type keyTemplate struct {
	before, after string
	form          func(hex string) string
}

// maxKeyAffixLen is the maximum length, in bytes, of the literal text that a contract can add
// around an idempotency key.
const maxKeyAffixLen = 64

func (c *compiler) parseKeyTemplate(n *node) *keyTemplate {
	source := c.parseStringValue(n)
	if source == "" {
		return nil
	}
	out, forms := &keyTemplate{}, maps.Clone(keyFormatters)
	if c.format < 3 {
		delete(forms, "uuid4")
	}
	pieces, err := splitTemplate(source)
	for _, p := range pieces {
		switch form := forms[p.source]; {
		case p.source != "" && (form == nil || out.form != nil):
			out.form, err = nil, errUnclosedExpression
		case p.source != "":
			out.form = form
		case out.form == nil:
			out.before = p.literal
		default:
			out.after = p.literal
		}
	}
	around := out.before + out.after
	if err != nil || out.form == nil || len(around) > maxKeyAffixLen || strings.ContainsFunc(around, func(r rune) bool { return r < ' ' || r > '~' }) {
		names := slices.Sorted(maps.Keys(forms))
		c.errorf(n, "must be one of ${%s}, with an optional prefix and suffix of at most %d ASCII characters in total", strings.Join(names, "}, ${"), maxKeyAffixLen)
		return nil
	}
	return out
}

// defaultKeyHeader is the conventional header for an idempotency key.
const defaultKeyHeader = "Idempotency-Key"

// KeyHeader returns the name of the header that carries the idempotency key.
//
// The key is sent even if the contract does not have an `idempotency` section, because the service
// might still log the key or use it for deduplication. For such a contract, KeyHeader returns "" if
// the contract sets the header itself or was registered in log format 1. [Contract.HTTPSend]
// also omits the header from its requests without a body, unless a query or webhook uses the key.
func (c *Contract) KeyHeader() string {
	switch {
	case c.Idempotency != nil:
		return c.Idempotency.Header
	case c.Format < 2 || c.send == nil || c.send.hasHeader(defaultKeyHeader):
		return ""
	}
	return defaultKeyHeader
}

// KeyIn reports whether text, such as a line from a service's log, contains the idempotency key in
// any supported format.
func KeyIn(text string, key events.IdempotencyKey) bool {
	hex, ok := strings.CutPrefix(string(key), "ek_")
	return ok && isDigest(hex) && (strings.Contains(text, hex[:32]) || strings.Contains(text, formatUUIDv8(hex)) || strings.Contains(text, formatUUIDv4(hex)))
}

// keyPrefixLen is the number of leading hex digits that are the same in every format of an
// idempotency key.
const keyPrefixLen = 12

var uuidPrefix = regexp.MustCompile(`[0-9a-f]{8}-[0-9a-f]{4}-[48]`)

// KeyHeads searches text for anything that looks like an idempotency key in one of the supported
// formats. It returns the key prefix of each match.
func KeyHeads(text string) (out []events.IdempotencyKey) {
	for i := 0; i+32 <= len(text); i++ {
		hex := text[i : i+32]
		if uuidPrefix.MatchString(hex[:15]) {
			hex = hex[:8] + hex[9:13]
		} else if strings.Trim(hex, "0123456789abcdef") != "" {
			continue
		}
		out = append(out, events.IdempotencyKey("ek_"+hex[:keyPrefixLen]))
	}
	return out
}

// KeySent converts an idempotency key to the format in which it is sent to the service, both in the
// effect's request and in queries.
func (c *Contract) KeySent(key events.IdempotencyKey) events.IdempotencyKey {
	hex, ok := strings.CutPrefix(string(key), "ek_")
	if c == nil || c.Idempotency == nil || c.Idempotency.form == nil || !ok || !isDigest(hex) {
		return key
	}
	f := c.Idempotency.form
	return events.IdempotencyKey(f.before + f.form(hex) + f.after)
}

// KeyFingerprint returns the part of an idempotency key that all of its formats share. The key must
// be in lower case, without a contract's prefix and suffix. For any other text, the result is "".
func KeyFingerprint(key string) string {
	hex := strings.ReplaceAll(strings.TrimPrefix(key, "ek_"), "-", "")
	if len(hex) < 32 || len(hex) > 64 || strings.Trim(hex, "0123456789abcdef") != "" {
		return ""
	}
	return formatUUIDv8(hex)
}

// ParseKeySent returns the key in a result of [Contract.KeySent], in the form that [KeyFingerprint]
// requires, or "" if text is something else. It ignores case. It also accepts the ledger's own form,
// even if a service has shortened it, as long as it has a fingerprint.
func (c *Contract) ParseKeySent(text string) string {
	text = strings.ToLower(text)
	if i := c.Idempotency; i != nil && i.form != nil {
		if key := i.form.parse(text); key != "" {
			return key
		}
	}
	if strings.HasPrefix(text, "ek_") && KeyFingerprint(text) != "" {
		return text
	}
	return ""
}

func (f *keyTemplate) parse(text string) string {
	key, hasPrefix := strings.CutPrefix(text, strings.ToLower(f.before))
	key, hasSuffix := strings.CutSuffix(key, strings.ToLower(f.after))
	if !hasPrefix || !hasSuffix || KeyFingerprint(key) == "" || len(key) != len(f.form(string(events.ZeroDigest))) {
		return ""
	}
	return key
}
