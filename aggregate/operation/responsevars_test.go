package operation

import "testing"

func TestUndeclaredEncodingsAndMissingJSONHaveNoText(t *testing.T) {
	for name, body := range map[string]string{"zlib at level 3": "\x78\x5e\x01", "UTF-16LE": "{\x00}\x00", "UTF-16BE": "\x00{\x00}", "cut at the start": "\n"} {
		r := responseVars{Response: Response{Status: 200, Headers: map[string]string{"content-type": "application/json"}, Body: []byte(body)}}
		if value, _, ok := r.resolve("response.text"); ok {
			t.Errorf("%s: the text is %q, want none", name, value)
		}
	}
}
