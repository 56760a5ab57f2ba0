package cli

import (
	"testing"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// The format of an argument determines whether it is treated as an effect ID, an idempotency key or
// a digest.
func TestEffectRefIsRecognizedByFormat(t *testing.T) {
	t.Parallel()
	const uuid, short = "01234567-89ab-8def-8123-456789abcdef", "0123456789abcdef0123456789abcdef"
	for name, want := range map[string]wire.GetRequest{
		"01JZ8M6B7C8D9E0F1G2H3J4K5M":      {EffectID: "01JZ8M6B7C8D9E0F1G2H3J4K5M"},
		string(events.ZeroDigest):         {IntentSHA256: events.ZeroDigest},
		"ek_" + string(events.ZeroDigest): {IdempotencyKey: "ek_" + string(events.ZeroDigest)},
		uuid:                              {IdempotencyKey: uuid},
		`"` + uuid + `"`:                  {IdempotencyKey: `"` + uuid + `"`},
		"order-" + short:                  {IdempotencyKey: "order-" + short},
		"never":                           {EffectID: "never"},
	} {
		if got := (&EffectRef{Effect: name}).BuildGetRequest(); got != want {
			t.Errorf("%s: %+v", name, got)
		}
	}
}
