package operation

import (
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/effectd/effectd/events"
)

// A service may take keys of some length or form only. The ledger keeps its own key, and
// the contract says what the service gets of it. Whatever it says, the keys of two effects
// stay two: each form holds at least 122 bits of the digest that the key is.

// keyForms are what a format may name, made of the 64 hexadecimal characters of a key.
var keyForms = map[string]func(hex string) string{
	"key":   func(hex string) string { return "ek_" + hex },
	"hex32": func(hex string) string { return hex[:32] },
	"hex40": func(hex string) string { return hex[:40] },
	"uuid":  uuid,
	"uuid4": uuid4,
}

// uuid is one of version 8 (RFC 9562): its bits are the maker's own.
func uuid(hex string) string {
	variant := "89ab"[strings.IndexByte("0123456789abcdef", hex[16])%4]
	return hex[:8] + "-" + hex[8:12] + "-8" + hex[13:16] + "-" + string(variant) + hex[17:20] + "-" + hex[20:32]
}

// uuid4 is [uuid] with the version bits of a random UUID, for services that accept no other.
func uuid4(hex string) string {
	id := uuid(hex)
	return id[:14] + "4" + id[15:]
}

// keyForm is literal text with one form in it.
type keyForm struct {
	before, after string
	form          func(hex string) string
}

// maxKeyText bounds the literal text around a key, in bytes.
const maxKeyText = 64

func (c *compiler) keyForm(n *node) *keyForm {
	source := c.str(n)
	if source == "" {
		return nil
	}
	out, forms := &keyForm{}, maps.Clone(keyForms)
	if c.format < 3 {
		delete(forms, "uuid4")
	}
	pieces, err := splitTemplate(source)
	for _, p := range pieces {
		switch form := forms[p.source]; {
		case p.source != "" && (form == nil || out.form != nil):
			out.form, err = nil, errOpen
		case p.source != "":
			out.form = form
		case out.form == nil:
			out.before = p.literal
		default:
			out.after = p.literal
		}
	}
	around := out.before + out.after
	if err != nil || out.form == nil || len(around) > maxKeyText || strings.ContainsFunc(around, func(r rune) bool { return r < ' ' || r > '~' }) {
		names := slices.Sorted(maps.Keys(forms))
		c.fault(n, "want one of ${%s}, with at most %d characters of ASCII around it", strings.Join(names, "}, ${"), maxKeyText)
		return nil
	}
	return out
}

// keyHeader is where services look for a key by themselves.
const keyHeader = "Idempotency-Key"

// KeyHeader is the header in which a send has its key, also where the contract promises
// nothing of it: a service may know what to do with one, and its log tells sends apart. It is
// empty where the contract fills that header itself, and in contracts of the first format.
func (c *Contract) KeyHeader() string {
	switch {
	case c.Idempotency != nil:
		return c.Idempotency.Header
	case c.Format < 2 || c.send == nil || c.send.hasHeader(keyHeader):
		return ""
	}
	return keyHeader
}

// KeyIn reports whether a text holds a key in any of its forms, such as what a service
// shows of it.
func KeyIn(text string, key events.IdempotencyKey) bool {
	hex, ok := strings.CutPrefix(string(key), "ek_")
	return ok && isDigest(hex) && (strings.Contains(text, hex[:32]) || strings.Contains(text, uuid(hex)) || strings.Contains(text, uuid4(hex)))
}

// keyHead is the least that all forms begin with.
const keyHead = 12

var uuidHead = regexp.MustCompile(`[0-9a-f]{8}-[0-9a-f]{4}-[48]`)

// KeyHeads are beginnings of keys that a text may hold a form of.
func KeyHeads(text string) (out []events.IdempotencyKey) {
	for i := 0; i+32 <= len(text); i++ {
		hex := text[i : i+32]
		if uuidHead.MatchString(hex[:15]) {
			hex = hex[:8] + hex[9:13]
		} else if strings.Trim(hex, "0123456789abcdef") != "" {
			continue
		}
		out = append(out, events.IdempotencyKey("ek_"+hex[:keyHead]))
	}
	return out
}

// KeySent is the idempotency key as the service gets it, and is asked for it.
func (c *Contract) KeySent(key events.IdempotencyKey) events.IdempotencyKey {
	hex, ok := strings.CutPrefix(string(key), "ek_")
	if c == nil || c.Idempotency == nil || c.Idempotency.form == nil || !ok || !isDigest(hex) {
		return key
	}
	f := c.Idempotency.form
	return events.IdempotencyKey(f.before + f.form(hex) + f.after)
}
