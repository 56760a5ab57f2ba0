package operation_test

import (
	"slices"
	"strings"
	"testing"
	"unicode"

	"golang.org/x/text/unicode/rangetable"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
)

const paymentContractYAML = `name: pay
version: 1
input: {type: object, properties: {invoice: {}, vendor: {type: string}, iban: {type: string}}}
resource: payments
exposes: [invoice, vendor]
payload: protected
adapter: {kind: http, method: POST, url: "http://127.0.0.1:9/pay"}
outcomes: [{when: response.status == 200, outcome: succeeded}]
`

func compileWithUniqueKey(t *testing.T, declaration string) *operation.Contract {
	t.Helper()
	c, err := operation.Propose("pay.yaml", []byte(paymentContractYAML+declaration))
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func computeBusinessKey(t *testing.T, c *operation.Contract, fields map[string]any) (string, error) {
	t.Helper()
	p, err := operation.ParsePayload(events.CanonicalOf(fields))
	if err != nil {
		t.Fatal(err)
	}
	return c.BusinessKey(p)
}

func TestBusinessKeyIsNormalized(t *testing.T) {
	c := compileWithUniqueKey(t, `unique: {key: "Invoice/${payload.invoice}"}`)
	for want, spellings := range map[string][]any{
		"invoice/inv-7":   {"inv-7", "INV-7", "  Inv-7\n", "\u00a0ＩＮＶ－７\u3000", "inv-⁷"},
		"invoice/strasse": {"Straße", "STRASSE", "STRAẞE", "ſtraſſe"},
		"invoice/é":       {"É", "e\u0301", "E\u0301"},
		"invoice/42":      {42, "42", "㊷"},
		"invoice/2026/1":  {"2026/1"},
	} {
		for _, invoice := range spellings {
			if got, err := computeBusinessKey(t, c, map[string]any{"invoice": invoice}); got != want || err != nil {
				t.Errorf("%q: got %q, %v; want %q", invoice, got, err, want)
			}
		}
	}
	for _, invoice := range []any{"sec\u200bret", "secret\u200d", "\ufeffsecret", "sec\u00adret", "sec\nret", "secret\x00", "secret\u3164", "secret\ufe0f",
		"secret\u2800", "sec\u2028ret", "secret\U000e0041", "secret\u0378", "secret\ue000", "secret" + strings.Repeat("x", 1024), nil, []any{"secret"}, "", " \u3000"} {
		if key, err := computeBusinessKey(t, c, map[string]any{"invoice": invoice}); err == nil || strings.Contains(err.Error(), "sec") {
			t.Errorf("%q: got %q, %v", invoice, key, err)
		}
	}
}

// All case variants of a character normalize to the same key, and normalization is idempotent. Keys
// cannot contain the characters of later versions of Unicode.
func TestNormalizeKeyIgnoresCase(t *testing.T) {
	assigned := rangetable.Assigned("15.0.0")
	for r := rune(0); r < 0x20000; r++ {
		if other := unicode.SimpleFold(r); other != r && unicode.Is(assigned, r) && unicode.Is(assigned, other) {
			key := operation.NormalizeKey(string(r))
			if key != operation.NormalizeKey(string(other)) || key != operation.NormalizeKey(key) {
				t.Errorf("%U and %U have different keys, or the key is not normal", r, other)
			}
		}
	}
}

func TestDistinctValuesProduceDistinctBusinessKeys(t *testing.T) {
	c, seen := compileWithUniqueKey(t, `unique: {key: "${payload.vendor}/${payload.invoice}"}`), map[string]bool{}
	for _, values := range [][2]string{{"a/b", "c"}, {"a", "b/c"}, {"a%2Fb", "c"}} {
		key, err := computeBusinessKey(t, c, map[string]any{"vendor": values[0], "invoice": values[1]})
		if err != nil || seen[key] {
			t.Errorf("%q: %q, %v", values, key, err)
		}
		seen[key] = true
	}
}

// A business key is logged and displayed, so it must not depend on the hidden fields of a protected
// payload.
func TestInvalidBusinessKeyDeclarationIsRejected(t *testing.T) {
	for declaration, want := range map[string]string{
		`{key: "${payload.iban}"}`:                          "must be listed in",
		`{key: "${payload['iban']}"}`:                       "must be listed in",
		`{key: "${payload.?iban.orValue('')}"}`:             "unique.key",
		`{key: "${has(payload.iban) ? 'a' : 'b'}"}`:         "must be listed in",
		`{key: "${[payload].map(p, p.iban)[0]}"}`:           "whole payload",
		`{key: "${payload[payload.vendor]}"}`:               "whole payload",
		`{key: "${effect_id}"}`:                             "unique.key",
		`{key: "a\u200b${payload.invoice}"}`:                "invisible",
		`{within: 30d}`:                                     "unique.key: missing",
		`{key: "${payload.invoice}", within: 0s}`:           "unique.within",
		`{key: "${payload.invoice}", within: a month}`:      "must be a duration",
		`{key: "${payload.invoice}", duplicate: ignore}`:    "one of refuse, approval",
		`{key: "${payload.invoice}", duplicates: approval}`: "unknown key",
		`"${payload.invoice}"`:                              "must be a mapping",
	} {
		if _, err := operation.Propose("pay.yaml", []byte(paymentContractYAML+"unique: "+declaration)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", declaration, err, want)
		}
	}
}

func TestBusinessKeyFromOptionalFieldCausesWarning(t *testing.T) {
	c := compileWithUniqueKey(t, `unique: {key: "${payload.invoice}"}`)
	if !slices.ContainsFunc(operation.Examine(c).Doubts, func(d operation.Doubt) bool { return d.Key == "unique.key" }) {
		t.Error("operation check accepts a key that some payloads lack")
	}
	if c.MinFormat() != 3 {
		t.Errorf("unique needs log format %d", c.MinFormat())
	}
}

func TestLikelyMistakesInBusinessKeyAreRefused(t *testing.T) {
	for declaration, want := range map[string]string{
		`{key: "${payload.invoice}", within: 6m}`:           "6m is read as 6 minutes, after which the same action can be done again; for 6 months, write 180d",
		`{key: "${payload.invoice}/{payload.vendor}"}`:      "write ${payload.vendor}",
		`{key: "${payload.invoice}/{{ payload.vendor }}"}`:  "write ${payload.vendor}",
		`{key: "${payload.invoice}/$payload.vendor"}`:       "write ${payload.vendor}",
		`{key: "${payload.invoice}/$${payload.vendor}{a}"}`: "",
		`{key: "${payload.invoice}", within: 360s}`:         "",
	} {
		got := compileWithUniqueKey(t, "unique: "+declaration).Refusals(8)
		if want == "" && len(got) > 0 || want != "" && (len(got) != 1 || !strings.Contains(got[0].Message, want)) {
			t.Errorf("%s: errors = %v, want %q", declaration, got, want)
		}
	}
}

// Released versions compile the text that is logged in their formats, and cannot read every duration.
func TestDurationNeedsAFormatThatCanReadIt(t *testing.T) {
	for text, want := range map[string]int{"12h": 1, "1d": 3, "0d12h": 4, "0.5d": 4} {
		if got := compileWithUniqueKey(t, "expires: "+text).MinFormat(); got != want {
			t.Errorf("expires: %s needs log format %d, want %d", text, got, want)
		}
	}
	_, err := operation.Propose("pay.yaml", []byte(paymentContractYAML+`unique: {key: "${payload.invoice}", within: 6M}`))
	if err == nil || !strings.Contains(err.Error(), "180d") {
		t.Errorf("within: 6M: error = %v, want the number of days", err)
	}
}
