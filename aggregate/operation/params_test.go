package operation

import (
	"strings"
	"testing"
)

// Invariant O4.
func TestOnlyAProtectedPayloadInFormat9HidesItsParams(t *testing.T) {
	const file = `name: reset
version: 1
input: {type: object, properties: {code: {type: string}}}
resource: reset
adapter: {kind: http, method: POST, url: "https://a.example/reset", params: '{?"code": payload.?code}'}
payload: `
	for _, c := range []struct {
		format  int
		payload string
		isValid bool
	}{{9, PayloadProtected, true}, {9, PayloadPlain, false}, {8, PayloadProtected, false}} {
		_, err := CompileIn(c.format, "reset.yaml", []byte(file+c.payload))
		if (err == nil) != c.isValid || err != nil && !strings.Contains(err.Error(), `must be listed in "exposes", which keeps its value in the log for good`) {
			t.Errorf("%+v: error = %v, want one only if the field must be exposed", c, err)
		}
	}
}
