package events

import (
	"encoding/json"
	"math"
	"sort"
	"strconv"
	"strings"
	"unicode/utf16"
)

// referenceCanonicalize is an independent implementation of RFC 8785, built on `encoding/json`.
// Tests compare its output with that of [Canonicalize]. The input must be valid JSON.
func referenceCanonicalize(raw []byte) (string, error) {
	var v any
	if err := json.Unmarshal(raw, &v); err != nil {
		return "", err
	}
	var b strings.Builder
	writeJCS(&b, v)
	return b.String(), nil
}

func writeJCS(b *strings.Builder, v any) {
	switch v := v.(type) {
	case nil:
		b.WriteString("null")
	case bool:
		b.WriteString(strconv.FormatBool(v))
	case float64:
		b.WriteString(formatES6Number(v))
	case string:
		writeJCSString(b, v)
	case []any:
		b.WriteByte('[')
		for i, e := range v {
			if i > 0 {
				b.WriteByte(',')
			}
			writeJCS(b, e)
		}
		b.WriteByte(']')
	case map[string]any:
		names := make([]string, 0, len(v))
		for name := range v {
			names = append(names, name)
		}
		sort.Slice(names, func(i, j int) bool { return lessUTF16(names[i], names[j]) })
		b.WriteByte('{')
		for i, name := range names {
			if i > 0 {
				b.WriteByte(',')
			}
			writeJCSString(b, name)
			b.WriteByte(':')
			writeJCS(b, v[name])
		}
		b.WriteByte('}')
	}
}

// lessUTF16 reports whether s sorts before t when they are compared by UTF-16 code units, as
// specified in section 3.2.3 of RFC 8785.
func lessUTF16(s, t string) bool {
	a, b := utf16.Encode([]rune(s)), utf16.Encode([]rune(t))
	for i := 0; i < len(a) && i < len(b); i++ {
		if a[i] != b[i] {
			return a[i] < b[i]
		}
	}
	return len(a) < len(b)
}

// writeJCSString writes s as a JSON string, escaped as specified in section 3.2.2.2 of RFC 8785.
func writeJCSString(b *strings.Builder, s string) {
	short := map[rune]string{'\b': `\b`, '\t': `\t`, '\n': `\n`, '\f': `\f`, '\r': `\r`, '"': `\"`, '\\': `\\`}
	b.WriteByte('"')
	for _, r := range s {
		switch esc, ok := short[r]; {
		case ok:
			b.WriteString(esc)
		case r < 0x20:
			b.WriteString(`\u00`)
			b.WriteByte("0123456789abcdef"[r>>4])
			b.WriteByte("0123456789abcdef"[r&15])
		default:
			b.WriteRune(r)
		}
	}
	b.WriteByte('"')
}

// formatES6Number formats f using the Number::toString algorithm of ECMA-262, as section 3.2.2.3 of
// RFC 8785 requires. The algorithm expresses f as 0.d1…dk × 10^n, and then selects one of five
// notations based on the digit count k and the exponent n.
func formatES6Number(f float64) string {
	if f == 0 {
		return "0"
	}
	sign := ""
	if f < 0 {
		sign, f = "-", -f
	}
	mantissa, exponent, _ := strings.Cut(strconv.FormatFloat(f, 'e', -1, 64), "e")
	digits := strings.Replace(mantissa, ".", "", 1)
	e, _ := strconv.Atoi(exponent)
	k, n := len(digits), e+1
	switch {
	case k <= n && n <= 21:
		return sign + digits + strings.Repeat("0", n-k)
	case 0 < n && n <= 21:
		return sign + digits[:n] + "." + digits[n:]
	case -6 < n && n <= 0:
		return sign + "0." + strings.Repeat("0", -n) + digits
	}
	tail := ""
	if k > 1 {
		tail = "." + digits[1:]
	}
	expSign := "+"
	if n-1 < 0 {
		expSign = "-"
	}
	return sign + digits[:1] + tail + "e" + expSign + strconv.Itoa(int(math.Abs(float64(n-1))))
}
