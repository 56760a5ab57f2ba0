package events

import "testing"

func TestParseTime(t *testing.T) {
	for text, want := range map[string]string{
		"2026-12-01": "2026-12-01T00:00:00Z", "2026-12-01T01:00:00+01:00": "2026-12-01T00:00:00Z",
		"2026-02-30": "", "1970-01-01": "", "01.12.2026": "", "2026-12-01T10:00": "",
	} {
		if at, err := ParseTime(text); (err != nil) != (want == "") || err == nil && at.String() != want {
			t.Errorf("%s: got %s, %v; want %q", text, at, err, want)
		}
	}
}
