package operation

import (
	"fmt"
	"strings"
	"testing"
)

// post returns a contract whose adapter has the given extra lines, which start at line 9, followed
// by more top-level keys.
func post(adapter, more string) string {
	text := strings.Replace(minimal(""), "http://localhost/ping", "https://api.example/ping", 1)
	for line := range strings.Lines(adapter) {
		text += "  " + strings.TrimSuffix(line, "\n") + "\n"
	}
	return text + more
}

func mustPropose(t testing.TB, text string) *Contract {
	t.Helper()
	c, err := Propose("x.yaml", []byte(text))
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// inputWith returns an input in which each secret has the value "value-of-NAME".
func inputWith(t testing.TB, payload string) Input {
	return Input{Payload: mustPayload(t, payload), EffectID: "01E", IdempotencyKey: "ek_1",
		Secret: func(name string) (string, bool) { return "value-of-" + name, true }}
}

// wantFault checks that text has exactly one error, and that its "LINE KEY: …" form starts with
// want.
func wantFault(t *testing.T, text, want string) {
	t.Helper()
	f := onlyFault(t, text)
	if got := fmt.Sprintf("%d %s: %s", f.Line, f.Key, f.Message); !strings.HasPrefix(got, want) {
		t.Errorf("got  %s\nwant %s…", got, want)
	}
}
