package operation

import (
	"bytes"
	"encoding/json/jsontext"
	"testing"
)

// A JSON object or array is recognized as cut wherever it is truncated, and never while it is whole.
func FuzzCutJSON(f *testing.F) {
	for _, body := range []string{`{"a":[1.5e3,true,null],"b":"\u00e9é{\""}`, "[\n {\"a\": {}},\n [\"[\"]\n]", `["{"]`} {
		f.Add([]byte(body))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		body = bytes.TrimSpace(body)
		if v := jsontext.Value(body); len(body) > 512 || !v.IsValid() || v.Kind() != '{' && v.Kind() != '[' {
			return
		}
		for n := 1; n <= len(body); n++ {
			if got, want := isCutJSON(body[:n]), n < len(body); got != want {
				t.Fatalf("isCutJSON(%q) = %t, want %t", body[:n], got, want)
			}
		}
	})
}
