package operation

import (
	"strings"
	"testing"
	"time"
)

func contractWithRetryAfter(rest string) string {
	return postContract("", "outcomes:\n  - when: response.status >= 400\n    outcome: no_effect\n"+rest)
}

func TestRetryAfterOfRule(t *testing.T) {
	now := time.Unix(1_800_000_000, 0)
	const reset = `timestamp(int(response.headers["reset"]))`
	for _, tc := range []struct {
		expression string
		headers    map[string]string
		want       time.Duration
	}{
		{`duration("90s")`, nil, 90 * time.Second},
		{`duration("-5s")`, nil, 0},
		{`duration("2h")`, nil, MaxRetryAfter},
		{reset, map[string]string{"reset": "1800000040"}, 40 * time.Second},
		{reset, map[string]string{"reset": "1799999000"}, 0},
		{reset, map[string]string{"reset": "1900000000"}, MaxRetryAfter},
		{reset, map[string]string{"reset": "30", "date": "Thu, 01 Jan 1970 00:00:10 GMT"}, 20 * time.Second},
		{reset, map[string]string{"retry-after": "7"}, 7 * time.Second},
		{`duration("3s")`, map[string]string{"retry-after": "7"}, 7 * time.Second},
		{`"reset" in response.headers ? dyn(` + reset + `) : dyn(duration("1m"))`, nil, time.Minute},
		{`response.json`, nil, 0},
	} {
		c := mustPropose(t, contractWithRetryAfter("    retry: true\n    retry_after: '"+tc.expression+"'\n"))
		r := Response{Status: 429, Headers: tc.headers, Body: []byte("5")}
		v, ok := c.Classify(r, Input{})
		if got := v.RetryAfter(r, now); !ok || got != tc.want || !c.HonorsRetryAfter() {
			t.Errorf("%s with %v: matched %t, delay %s, paced %t; want true, %s, true", tc.expression, tc.headers, ok, got, c.HonorsRetryAfter(), tc.want)
		}
	}
}

func TestInvalidRetryAfter(t *testing.T) {
	for rest, want := range map[string]string{
		"    retry_after: duration('1s')\n":                                   `this setting requires "retry: true"`,
		"    retry_after: 30\n    retry: true\n":                              "CEL: the result has type int, but must be a duration or a timestamp",
		"    retry_after: response.headers['retry-after']\n    retry: true\n": "CEL: the result has type string, but",
		"    retry_after: 30s\n    retry: true\n":                             "CEL: ",
		"    retry_after: duration('soon')\n    retry: true\n":                "CEL: ",
	} {
		assertCompileError(t, contractWithRetryAfter(rest), "12 outcomes[0].retry_after: "+want)
	}
	if _, err := CompileIn(3, "x.yaml", []byte(contractWithRetryAfter("    retry: true\n    retry_after: duration('1s')\n"))); err == nil {
		t.Error("retry_after compiles in log format 3, want an unknown key")
	}
}

func TestReadOnlyIsRefusedForWritingMethods(t *testing.T) {
	for method, refused := range map[string]bool{"PUT": true, "PATCH": true, "DELETE": true, "POST": false, "GET": false} {
		text := strings.Replace(postContract("", "read_only: true\ncost: {}\n"), "POST", method, 1)
		_, err := Propose("x.yaml", []byte(text))
		if (err != nil) != refused || refused && !strings.HasPrefix(err.Error(), "x.yaml:9:") {
			t.Errorf("a new %s: error %v, want an error at line 9: %t", method, err, refused)
		}
		for _, format := range []int{3, 4} {
			if c, err := CompileIn(format, "x.yaml", []byte(text)); err != nil || !c.ReadOnly {
				t.Errorf("a registered %s in format %d: error %v, want a read-only contract", method, format, err)
			}
		}
	}
}
