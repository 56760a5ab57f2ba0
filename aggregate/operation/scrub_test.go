package operation

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"html"
	"maps"
	"math/rand/v2"
	"net/url"
	"strings"
	"testing"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

func newRuneEscaper(f func(r rune) string) func(string) string {
	return func(s string) (out string) {
		for _, r := range s {
			out += f(r)
		}
		return out
	}
}

func escapeJSONString(s string) string {
	b, _ := json.Marshal(s)
	return string(b[1 : len(b)-1])
}

// escapers contains the various ways in which a server might escape text. They are implemented
// independently of the scrubber.
var escapers = map[string]func(string) string{
	"none":      func(s string) string { return s },
	"query":     url.QueryEscape,
	"path":      url.PathEscape,
	"lower hex": func(s string) string { return "%" + strings.ReplaceAll(fmt.Sprintf("% x", s), " ", "%") },
	"json":      escapeJSONString,
	"php json":  func(s string) string { return strings.ReplaceAll(escapeJSONString(s), "/", `\/`) },
	"ascii json": newRuneEscaper(func(r rune) (out string) {
		for _, unit := range utf16.Encode([]rune{r}) {
			out += fmt.Sprintf(`\u%04X`, unit)
		}
		return out
	}),
	"html":        html.EscapeString,
	"xml":         strings.NewReplacer("&", "&amp;", "<", "&lt;", `"`, "&quot;", "'", "&apos;").Replace,
	"xml numeric": newRuneEscaper(func(r rune) string { return fmt.Sprintf("&#x%X;", r) }),
}

// The scrubber finds a secret even after any two layers of escaping, and leaves the surrounding
// text unchanged (invariant O12).
func TestScrubEscapedSecrets(t *testing.T) {
	for _, secret := range []string{"sk_live_51Habc", `a b+c/d="e"&<f>'é😀\n%41`, "line one\nline two", "a+b c"} {
		var s Scrubber
		s.AddNamed("S", secret)
		for inner, first := range escapers {
			for outer, second := range escapers {
				if got := s.Text("%20 a\\n " + second(first(secret)) + " &amp; z"); got != "%20 a\\n [secret S] &amp; z" {
					t.Errorf("%q in %s in %s: got %q", secret, inner, outer, got)
				}
			}
		}
	}
}

// A scrubbed base64 string reveals nothing about the secret that it contained (invariant O12).
func TestScrubBase64AtAnyOffset(t *testing.T) {
	random := rand.New(rand.NewPCG(tiertest.Seed(t), 0))
	wrap := func(s string) string { return s[:len(s)/2] + "\r\n" + s[len(s)/2:] }
	for length := 12; length < 15; length++ {
		for _, before := range []string{"", "u", "u:", "us:"} {
			for _, encoding := range []*base64.Encoding{base64.StdEncoding, base64.RawURLEncoding} {
				scrubbed := map[string]bool{}
				for range 20 {
					secret := make([]byte, length)
					for i := range secret {
						secret[i] = byte(random.Uint32())
					}
					var s Scrubber
					s.Add(string(secret))
					encoded := encoding.EncodeToString([]byte(before + string(secret) + "."))
					scrubbed[s.Text(encoded)] = true
					for _, escape := range []func(string) string{url.QueryEscape, escapers["php json"], wrap} {
						if got := s.Text(escape(encoded)); !strings.Contains(got, "[secret]") {
							t.Errorf("%q is not scrubbed", got)
						}
					}
				}
				if len(scrubbed) != 1 {
					t.Errorf("length %d after %q: the output depends on the secret: %v", length, before, scrubbed)
				}
			}
		}
	}
}

func TestScrubMergesOverlapsAndIgnoresShortValues(t *testing.T) {
	var s Scrubber
	s.Add("abcdef", "defghi", "abc", "", strings.Repeat("z", 100))
	for text, want := range map[string]string{
		"1 abcdefghi 2": "1 [secret] 2", "abcdefabcdef": "[secret][secret]", "abc": "abc", "100% \\ &; \xff": "100% \\ &; \xff",
	} {
		if got := s.Text(text); got != want {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
	if got := s.Text(strings.Repeat("z", 1<<16)); len(got) > 20 {
		t.Errorf("got %.50q", got)
	}
}

func TestScrubLongSecrets(t *testing.T) {
	var long string
	for i := range 300 {
		long += fmt.Sprint(i, "€€")
	}
	var s Scrubber
	s.Add(long)
	for name, escape := range escapers {
		if got := s.Text("( " + escape(long) + " )"); got != "( [secret] )" {
			t.Errorf("%s: got %q", name, got)
		}
	}
	if got := s.Text(base64.RawStdEncoding.EncodeToString([]byte(long))); got != "[secret]" {
		t.Errorf("base64: got %q", got)
	}
	for i := range 200 {
		part := string([]rune(long)[i : i+400])
		if got := s.Text(part); !utf8.ValidString(got) || len(got) > 2*maxNeedleLen {
			t.Fatalf("a part of the secret: got %q", got)
		}
	}
}

func TestScrubJSON(t *testing.T) {
	var s Scrubber
	s.Add(`to"ken`, "12345678", "true")
	got := s.JSON(events.Raw(`{"a":["x to\"ken",912345678,5,true],"to\"ken":null}`))
	if want := `{"[secret]":null,"a":["x [secret]","9[secret]",5,true]}`; string(got) != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestScrubResponse(t *testing.T) {
	c := mustPropose(t, postContract("proxy: http://p\nproxy_auth: PROXY", "secrets: [PROXY]\npayload: protected\nexposes: [open]"))
	in := Input{Payload: mustPayload(t, `{"open":"visible","card":"4242 4242"}`), Secret: Held{"PROXY": "user:hunter2"}.Value}
	got := c.Scrubber(in, "derived").Response(Response{Status: 400, Body: []byte("visible 4242%204242 derived hunter2"), Tokens: []string{"derived"},
		Headers: map[string]string{"set-cookie": "a", "www-authenticate": "b", "proxy-authorization": "c", "x-amz-security-token": "d",
			"location": "/?t=derived", "retry-after": "1"}})
	if string(got.Body) != "visible [secret] [secret] [secret PROXY]" || got.Status != 400 || got.Tokens != nil ||
		!maps.Equal(got.Headers, map[string]string{"location": "/?t=[secret]", "retry-after": "1"}) {
		t.Errorf("got %q, %+v", got.Body, got)
	}
}

// The result expression is evaluated for every outcome. If the evaluation fails, the rest of the
// verdict is unaffected (invariant O12).
func TestResultIsEvaluatedForEveryOutcome(t *testing.T) {
	c := mustPropose(t, postContract("", `secrets: [S]
outcomes:
  - {when: response.status == 200, outcome: succeeded, result: response.json.r}
  - {when: response.status == 402, outcome: failed, result: response.json.r}
  - {when: response.status == 429, outcome: no_effect, retry: true, result: response.json.r}
`))
	if !c.HasResult() || !c.RuleRetries("outcomes[2]") || c.RuleRetries("outcomes[1]") {
		t.Error("HasResult or RuleRetries is wrong")
	}
	fits := strings.Repeat("x", events.MaxResult-2)
	for body, want := range map[string][2]string{
		`{"r":{"b":1.50,"a":"value-of-S derived"}}`: {`{"a":"[secret S] [secret]","b":1.5}`, ""},
		`{"r":null}`:                      {"", ""},
		`{"r":"` + fits + `"}`:            {`"` + fits + `"`, ""},
		`{"r":"` + fits + `x"}`:           {"", "larger than 8192"},
		`{"r":"` + fits[7:] + `derived"}`: {"", "larger than 8192"},
		`{"r":1e400}`:                     {"", "not a JSON value"},
		`<html>`:                          {"", "cannot be computed"},
	} {
		for status, outcome := range map[int64]events.Outcome{200: events.OutcomeSucceeded, 402: events.OutcomeFailed, 429: events.OutcomeNoEffect} {
			v, ok := c.Classify(Response{Status: status, Body: []byte(body), Tokens: []string{"derived"}}, newInputWithPayload(t, `{}`))
			if !ok || v.Outcome != outcome || v.Retry != (status == 429) || string(v.Result) != want[0] ||
				!strings.Contains(v.ResultError, want[1]) || (v.ResultError == "") != (want[1] == "") {
				t.Errorf("%d %.40s: got %s, %.60s, %q", status, body, v.Outcome, v.Result, v.ResultError)
			}
		}
	}
}

// As an optimization, Classify ignores secrets that are too long to occur in the text. It must
// still scrub every secret that does occur, whatever its length.
func TestClassifyScrubsSecretsOfAnyLength(t *testing.T) {
	c := mustPropose(t, postContract("", "secrets: [S]\noutcomes: [{when: 'true', outcome: failed, provider_ref: response.text, result: response.text}]"))
	for _, length := range []int{minSecretLen, 40, maxNeedleLen, 2000} {
		secret := strings.Repeat("k", length)
		in := Input{Secret: Held{"S": secret + strings.Repeat(" ", 50)}.Value}
		v, _ := c.Classify(Response{Body: []byte(secret[:min(length, maxNeedleLen)])}, in)
		if v.ProviderRef != "[secret S]" || string(v.Result) != `"[secret S]"` {
			t.Errorf("%d bytes: got %q, %s", length, v.ProviderRef, v.Result)
		}
	}
}

func FuzzScrub(f *testing.F) {
	f.Add("before %4", "s3cret/+", `\u00 &#x after`)
	f.Add("\\", "\n\n\nab", "\r")
	f.Fuzz(func(t *testing.T, before, secret, after string) {
		if len(secret) < minSecretLen || strings.ContainsAny(secret, "[]") || strings.Contains("[secret]", secret) {
			return
		}
		var s Scrubber
		s.Add(secret)
		if got := s.Text(before + secret + after); strings.Contains(got, secret) {
			t.Errorf("%q remains in %q", secret, got)
		}
	})
}

func TestScrubbedBodyStaysValidJSON(t *testing.T) {
	for _, c := range [][3]string{
		{"1000", `{"rows": 21000, "text": "21000 rows"}`, `{"rows": "2[secret]", "text": "2[secret] rows"}`},
		{"test", `["a\test", 1.0, 12345678901234567890]`, `["a[secret]", 1.0, 12345678901234567890]`},
		{"de00", `["\ud83d\ude00!",1]`, `["[secret]!",1]`},
		{"true", `{"a":true,"b":"true"}`, `{"a":true,"b":"[secret]"}`},
		{`{"id":"abc","key":17}`, `{"echo":{"id":"abc","key":17}}`, `{"echo":{"[secret]":"[secret]","[secret] 2":"[secret]"}}`},
		{"1000", `rows: 21000`, `rows: 2[secret]`},
	} {
		var s Scrubber
		s.Add(c[0])
		if got := s.Response(Response{Body: []byte(c[1])}).Body; string(got) != c[2] {
			t.Errorf("%s without %s = %s, want %s", c[1], c[0], got, c[2])
		}
	}
	// Every part of this body is tried as the secret.
	const body = ` {"a\\":[-1.5e10, null,"\u00e9\n\ud83d\ude00é\""], "abcd": {"abce":"dGVzdA=="}} `
	for start := range len(body) {
		for end := start + minSecretLen; end <= len(body); end++ {
			var s Scrubber
			s.Add(body[start:end])
			if got := events.Raw(s.Response(Response{Body: []byte(body)}).Body); !got.IsValid() {
				t.Errorf("the body without %q = %s, want valid JSON", body[start:end], got)
			}
		}
	}
}
