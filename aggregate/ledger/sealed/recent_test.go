package sealed

import (
	"fmt"
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A request that is repeated encrypts its payload with another nonce, but the stream keeps the first copy.
func TestResultOfACallOpensHoweverOftenItsPayloadWasOffered(t *testing.T) {
	t.Parallel()
	f := newFixture(t, Config{})
	f.Do(aggregate.RegisterOperation{Contract: rehearsal.Contract("name: bill\nversion: 1\nadapter: {kind: caller}\npayload: protected\n")})
	f.Do(aggregate.ChangePolicy{Text: "permit(principal, action, resource);"})
	for offers := 1; offers <= 2; offers++ {
		cmd := rehearsal.Submit(rehearsal.Producer, "bill", `{"card":"hush"}`, wire.CallerRun("bill"), events.CausalID(fmt.Sprint(offers)))
		cmd.NonceSHA256 = aggregate.DigestNonce("secret")
		for range 1 + offers { // the first step only computes the digests
			var refusal *wire.Error
			cmd.Sealing, refusal = f.Seal(t.Context(), cmd)
			if refusal != nil {
				t.Fatal(refusal)
			}
		}
		claim := f.Claim(f.Do(cmd).EffectID)
		claim.CredentialSHA256 = ""
		e := f.State.Effect(f.Do(claim).EffectID)
		if len(f.recent.bySubject) != 1 {
			t.Fatalf("%d ciphers are kept, want that of the call", len(f.recent.bySubject))
		}
		seal, err := f.ResultSealer(t.Context(), e)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := f.OpenResult(t.Context(), e, seal(events.Raw(`"re_1"`))); string(got) != `"re_1"` || len(f.recent.bySubject) > 0 {
			t.Errorf("after %d offers, result = %s, %v with %d ciphers kept, want re_1 and none", offers, got, err, len(f.recent.bySubject))
		}
	}
}
