package console

import (
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// named is the effect that a text names: by its id, its idempotency key, as the service shows it
// too, or the digest of its intent; empty if none.
func (v *visit) named(text string) events.EffectID {
	r := wire.GetRequest{EffectID: events.EffectID(text)}
	switch {
	case len(text) < lengthOfID || strings.ContainsAny(text, "/ "):
		return ""
	case events.ValidDigest(text):
		r = wire.GetRequest{IntentSHA256: events.Digest(text)}
	case len(operation.KeyHeads(text)) > 0:
		r = wire.GetRequest{IdempotencyKey: text}
	}
	x, refusal := ask[*wire.Effect](v, wire.EffectGet, r)
	if refusal != nil {
		return ""
	}
	return x.EffectID
}

// lengthOfID is that of a ULID.
const lengthOfID = 26

// proof is the file that proves to anybody, with the public key of the ledger, what the log has of
// an effect.
func (v *visit) proof() {
	id := events.EffectID(v.r.PathValue("id"))
	proof, refusal := ask[*wire.Inclusion](v, wire.ProofInclusion, wire.InclusionRequest{EffectID: id, TimeoutMS: wire.DefaultWait.Milliseconds()})
	passport := wire.Passport{V: events.Format}
	for r := (wire.HistoryRequest{EffectID: id}); refusal == nil; {
		var page *wire.History
		if page, refusal = ask[*wire.History](v, wire.EffectHistory, r); refusal != nil {
			break
		}
		for _, item := range page.Items {
			switch {
			case !slices.ContainsFunc(proof.Events, func(i wire.Included) bool { return i.Position == item.Position }):
				// newer than the signed head
			case item.Redacted:
				refusal = wire.NewError(wire.Forbidden, "you do not read payloads, so your copy of the events would prove nothing: an operator or the producer can export the effect")
			default:
				passport.Events = append(passport.Events, item)
			}
		}
		if r.Cursor = page.Cursor; r.Cursor == "" {
			break
		}
	}
	if refusal != nil {
		v.refuse(refusal)
		return
	}
	passport.Proof = *proof
	v.w.Header().Set("Content-Type", "application/json")
	v.w.Header().Set("Content-Disposition", `attachment; filename="`+string(id)+`.json"`)
	_, _ = v.w.Write(append(events.CanonicalOf(passport), '\n'))
}
