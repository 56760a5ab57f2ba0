package operation

import (
	"cmp"
	"encoding/base64"
	"maps"
	"net/url"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/effectd/effectd/events"
)

// A Scrubber removes secrets from text before the text is stored or displayed (invariant O12).
//
// It recognizes a secret both as plain text and as base64. The base64 can be standard or URL-safe,
// and the secret can start at any offset within a longer encoded string. Either form is still
// recognized after up to two layers of line wrapping or of URL, JSON or XML escaping. Values
// shorter than four bytes are ignored, because they would match too much unrelated text.
//
// The zero Scrubber leaves text unchanged. A Scrubber is safe for concurrent use once all secrets
// have been added.
type Scrubber struct {
	needles map[string]needle
	// lengths maps each prefix of minSecretLen bytes to the lengths of the needles that start with
	// it, longest first.
	lengths map[string][]int
	filter  [64]uint64 // bit set indexed by prefixHash; avoids most lookups in lengths
	limit   int        // maximum length of the text to scrub, or 0; see newScrubberWithLimit
}

// A needle is a string that the Scrubber searches for. It represents one encoded form of a secret.
type needle struct {
	placeholder string
	// before and after indicate whether the base64 character just before or just after the needle
	// also encodes some bits of the secret.
	before, after bool
}

// Scrubber returns a scrubber for the contract's secrets and the given tokens. If the payload is
// protected, the scrubber also covers the payload's hidden fields.
func (c *Contract) Scrubber(in Input, tokens ...string) *Scrubber {
	return c.newScrubberWithLimit(0, in, tokens)
}

// newScrubberWithLimit returns a scrubber for strings of at most `limit` bytes, or of any length if
// `limit` is 0. Secrets that are too long to occur in such strings are omitted, which avoids
// indexing long PEM secrets on every send.
func (c *Contract) newScrubberWithLimit(limit int, in Input, tokens []string) *Scrubber {
	s := &Scrubber{limit: limit}
	if in.Secret != nil {
		for _, name := range c.Secrets {
			values := c.formerValues(name, in.Secret)
			if value, ok := in.Secret(name); ok {
				values = append(values, value)
			}
			for _, value := range values {
				s.AddNamed(name, value)
				if _, password, ok := strings.Cut(value, ":"); ok && c.isProxyAuth(name) {
					s.AddNamed(name, password)
				}
			}
		}
	}
	s.Add(tokens...)
	if c.Payload == PayloadProtected {
		s.Add(c.Hidden(in.Payload)...)
	}
	return s
}

func (c *Contract) isProxyAuth(name string) bool {
	return slices.ContainsFunc(c.requests(), func(r *request) bool { return r.transport != nil && r.transport.ProxyAuth == name })
}

// Add registers values, such as OAuth tokens, to be replaced with "[secret]".
func (s *Scrubber) Add(values ...string) {
	for _, value := range values {
		s.add(value, "[secret]")
	}
}

// AddNamed registers a value to be replaced with "[secret NAME]".
func (s *Scrubber) AddNamed(name, value string) { s.add(value, "[secret "+name+"]") }

var urlSafeReplacer = strings.NewReplacer("+", "-", "/", "_")

func (s *Scrubber) add(value, placeholder string) {
	if len(value) < minSecretLen {
		return
	}
	// Skip the secret if even its shortest needle is too long to appear in text of s.limit bytes.
	// The factor of 3/2 leaves a margin for the few XML entities that get longer when they are
	// decoded.
	if shortest := min(len(strings.TrimSpace(value)), maxNeedleLen); s.limit > 0 && shortest > s.limit*3/2 {
		return
	}
	// A server might echo the value in a modified form, so also match it with whitespace trimmed,
	// as in a header, and with spaces replaced by "+", as in form encoding.
	for _, plain := range []string{value, strings.TrimSpace(value), strings.ReplaceAll(value, " ", "+")} {
		s.addNeedle(plain, needle{placeholder: placeholder})
	}
	// OAuth URL-escapes a client secret before base64-encoding it (RFC 6749, section 2.3.1).
	for _, plain := range slices.Compact([]string{value, url.QueryEscape(value)}) {
		for offset := range 3 {
			encoded := base64.RawStdEncoding.EncodeToString(append(make([]byte, offset), plain...))
			from, to := 8*offset, 8*(offset+len(plain)) // in bits
			// Keep only the base64 characters whose bits all come from the secret.
			inner := encoded[(from+5)/6 : to/6]
			n := needle{placeholder, from%6 != 0, to%6 != 0}
			s.addNeedle(inner, n)
			s.addNeedle(urlSafeReplacer.Replace(inner), n)
		}
	}
}

// maxNeedleLen limits the length of a needle, which bounds the work done at each position in the
// text. The limit is needed because producers control the hidden fields of a payload. A longer
// value is split into overlapping needles, whose matches are merged.
const maxNeedleLen = 128

func (s *Scrubber) addNeedle(text string, n needle) {
	if len(text) > maxNeedleLen {
		for i := 0; i+maxNeedleLen < len(text); i += maxNeedleLen * 3 / 4 {
			s.addNeedle(text[i:i+maxNeedleLen], n)
		}
		text = text[len(text)-maxNeedleLen:]
	}
	if _, known := s.needles[text]; known || len(text) < minSecretLen {
		return
	}
	if s.needles == nil {
		s.needles, s.lengths = map[string]needle{}, map[string][]int{}
	}
	s.needles[text] = n
	prefix := text[:minSecretLen]
	if i, found := slices.BinarySearchFunc(s.lengths[prefix], len(text), func(a, b int) int { return b - a }); !found {
		s.lengths[prefix] = slices.Insert(s.lengths[prefix], i, len(text))
	}
	h := prefixHash(prefix)
	s.filter[h/64] |= 1 << (h % 64)
}

// prefixHash returns a 12-bit hash of the first four bytes of s.
func prefixHash(s string) uint32 {
	return (uint32(s[0]) | uint32(s[1])<<8 | uint32(s[2])<<16 | uint32(s[3])<<24) * 2654435761 >> 20
}

// A match is a range of text that contains a secret.
type match struct {
	start, end  int
	placeholder string
}

// maxEncodingLayers is the maximum number of nested encodings that a Scrubber decodes.
const maxEncodingLayers = 2

// find returns the secrets that occur in text, either literally or after decoding up to the given
// number of layers of escaping.
func (s *Scrubber) find(text string, layers int) []match {
	matches := s.findLiteral(text)
	if layers == 0 {
		return matches
	}
	for _, e := range escapeSyntaxes {
		if decoded, changed := e.decode(text); changed {
			for _, m := range s.find(decoded.text, layers-1) {
				matches = append(matches, match{decoded.sourceOffset(m.start), decoded.sourceOffset(m.end), m.placeholder})
			}
		}
	}
	return matches
}

func (s *Scrubber) findLiteral(text string) (matches []match) {
	covered := 0 // end of the last match
	for i := 0; i+minSecretLen <= len(text); i++ {
		if h := prefixHash(text[i:]); s.filter[h/64]&(1<<(h%64)) == 0 {
			continue
		}
		for _, length := range s.lengths[text[i:i+minSecretLen]] {
			if i+length <= covered {
				break
			}
			if i+length > len(text) {
				continue
			}
			n, ok := s.needles[text[i:i+length]]
			if !ok {
				continue
			}
			m := match{i, i + length, n.placeholder}
			overlaps := i < covered
			covered = m.end
			if n.before && m.start > 0 && isBase64Char(text[m.start-1]) {
				m.start--
			}
			if n.after && m.end < len(text) && isBase64Char(text[m.end]) {
				m.end++
			}
			if overlaps {
				matches[len(matches)-1].end = m.end
			} else {
				matches = append(matches, m)
			}
			break
		}
	}
	return matches
}

func isBase64Char(c byte) bool { return isWordChar(c) || c == '+' || c == '/' || c == '-' }

// Text returns text with each secret replaced by a placeholder. Scrub text before truncating it,
// because a short fragment of a secret is not recognized.
func (s *Scrubber) Text(text string) string { return replaceMatches(text, s.findDisjoint(text)) }

// findDisjoint returns the secrets in text, in order and with overlapping matches merged.
func (s *Scrubber) findDisjoint(text string) (merged []match) {
	if len(s.needles) == 0 {
		return nil
	}
	matches := s.find(text, maxEncodingLayers)
	slices.SortStableFunc(matches, func(a, b match) int { return cmp.Or(a.start-b.start, b.end-a.end) })
	done := 0
	for _, m := range matches {
		// Long secrets are matched in pieces, so a match can start or end in the middle of a UTF-8
		// sequence. Extend it to cover whole characters.
		for i := 1; i < utf8.UTFMax && m.start > done && !utf8.RuneStart(text[m.start]); i++ {
			m.start--
		}
		for i := 1; i < utf8.UTFMax && m.end < len(text) && !utf8.RuneStart(text[m.end]); i++ {
			m.end++
		}
		if m.start >= done {
			merged = append(merged, m)
		}
		done = max(done, m.end)
		merged[len(merged)-1].end = done
	}
	return merged
}

func replaceMatches(text string, disjoint []match) string {
	if len(disjoint) == 0 {
		return text
	}
	var out strings.Builder
	done := 0
	for _, m := range disjoint {
		out.WriteString(text[done:m.start])
		out.WriteString(m.placeholder)
		done = m.end
	}
	out.WriteString(text[done:])
	return out.String()
}

// JSON scrubs the strings, field names and numbers in a canonical JSON value, and returns canonical
// JSON. A number that contains a secret becomes a string. Invalid input is treated as a string.
func (s *Scrubber) JSON(raw events.Raw) events.Raw {
	if len(raw) == 0 || len(s.needles) == 0 {
		return raw
	}
	value, err := decode(raw)
	if err != nil {
		value = strings.ToValidUTF8(string(raw), "\uFFFD")
	}
	return events.CanonicalOf(s.scrubValue(value))
}

func (s *Scrubber) scrubValue(v any) any {
	switch v := v.(type) {
	case string:
		return strings.ToValidUTF8(s.Text(v), "\uFFFD")
	case int64, float64:
		digits := string(events.CanonicalOf(v))
		if scrubbed := s.Text(digits); scrubbed != digits {
			return scrubbed
		}
	case []any:
		out := make([]any, len(v))
		for i, item := range v {
			out[i] = s.scrubValue(item)
		}
		return out
	case map[string]any:
		out := make(map[string]any, len(v))
		// sorted, since two names can collide once scrubbed
		for _, name := range slices.Sorted(maps.Keys(v)) {
			out[s.scrubValue(name).(string)] = s.scrubValue(v[name])
		}
		return out
	}
	return v
}

// Response returns a scrubbed copy of r without its cookie and authentication headers. A body that
// is valid JSON stays valid.
func (s *Scrubber) Response(r Response) Response {
	out := Response{Status: r.Status, Headers: map[string]string{}, Body: s.scrubBody(r.Body)}
	for name, value := range r.Headers {
		if !isCredentialHeader(name) {
			out.Headers[s.Text(name)] = s.Text(value)
		}
	}
	return out
}

// isCredentialHeader reports whether a header may carry a credential that is unknown to effectd,
// such as a new session token. It matches Set-Cookie, WWW-Authenticate and X-Amz-Security-Token,
// but not rate limit counters such as X-RateLimit-Remaining-Tokens.
func isCredentialHeader(name string) bool {
	name = strings.ToLower(name)
	return strings.HasSuffix(name, "token") || strings.HasSuffix(name, "-auth") ||
		slices.ContainsFunc([]string{"cookie", "authenticat", "authoriz", "api-key", "apikey", "secret"},
			func(word string) bool { return strings.Contains(name, word) })
}
