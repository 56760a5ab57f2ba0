package tracecontext_test

import (
	"testing"

	"github.com/effectd/effectd/events/base/tracecontext"
)

func TestTraceparentRoundTrip(t *testing.T) {
	for parent, want := range map[string]string{
		"00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01": "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01",
		"00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-00": "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-00",
		"":                         "",
		"x\r\nEffectd-Position: 1": "",
		"00-00000000000000000000000000000000-b7ad6b7169203331-01":     "",
		"00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01\r\n": "",
	} {
		if got := tracecontext.Of(tracecontext.With(t.Context(), parent)); got != want {
			t.Errorf("%q is carried as %q, want %q", parent, got, want)
		}
	}
}
