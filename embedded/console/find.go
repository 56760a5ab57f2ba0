package console

import (
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// findEffect looks up an effect by its ID, idempotency key or intent digest. It also accepts an
// idempotency key in the form in which the service displays it. It returns "" if there is no match.
func (v *userRequest) findEffect(text string) events.EffectID {
	r := wire.GetRequest{EffectID: events.EffectID(text)}
	switch {
	case len(text) < idLength || strings.ContainsAny(text, "/ "):
		return ""
	case events.ValidDigest(text):
		r = wire.GetRequest{IntentSHA256: events.Digest(text)}
	case len(operation.KeyHeads(text)) > 0:
		r = wire.GetRequest{IdempotencyKey: text}
	}
	x, refusal := call[*wire.Effect](v, wire.EffectGet, r)
	if refusal != nil {
		return ""
	}
	return x.EffectID
}

// maxSearchPages limits the cost of a search. Each page scans 10,000 effects.
const maxSearchPages = 10

// search is like [userRequest.listEffects], except that it reads further pages if it has found only a
// few matches. This is because the effect that the user is looking for is often an old one.
func (v *userRequest) search(r wire.ListRequest) (*wire.List[*wire.Effect], *wire.Error) {
	var found []*wire.Effect
	hasUnread := false
	for n := 1; ; n++ {
		r.Limit = int64(effectsPerPage - len(found))
		list, refusal := v.listEffects(r)
		if refusal != nil {
			return nil, refusal
		}
		found, r.Cursor = append(found, list.Items...), list.Cursor
		if hasUnread && !slices.Contains(list.MayOmit, wire.OmitsUnreadable) {
			list.MayOmit = append(list.MayOmit, wire.OmitsUnreadable)
		}
		hasUnread = slices.Contains(list.MayOmit, wire.OmitsUnreadable)
		if r.Cursor == "" || len(found) == effectsPerPage || n == maxSearchPages {
			list.Items = found
			return list, nil
		}
	}
}

// idLength is the length of a ULID.
const idLength = 26

// servePassport serves the effect's passport, which anyone can verify with the ledger's public key.
func (v *userRequest) servePassport() {
	id := events.EffectID(v.r.PathValue("id"))
	proof, refusal := call[*wire.Inclusion](v, wire.ProofInclusion, wire.InclusionRequest{EffectID: id, TimeoutMS: wire.DefaultWait.Milliseconds()})
	passport := wire.Passport{V: events.Format}
	for r := (wire.HistoryRequest{EffectID: id}); refusal == nil; {
		var page *wire.History
		page, refusal = call[*wire.History](v, wire.EffectHistory, r)
		if refusal != nil {
			break
		}
		for _, item := range page.Items {
			switch {
			case !slices.ContainsFunc(proof.Events, func(i wire.Included) bool { return i.Position == item.Position }):
				// The event is newer than the signed head.
			case item.Redacted:
				refusal = wire.NewError(wire.Forbidden, "cannot export the proof: you are not allowed to read payloads, and "+
					"the events cannot be verified without them; ask an operator or the producer to export the effect")
			default:
				passport.Events = append(passport.Events, item)
			}
		}
		r.Cursor = page.Cursor
		if r.Cursor == "" {
			break
		}
	}
	if refusal != nil {
		v.renderRefusal(refusal)
		return
	}
	passport.Proof = *proof
	v.w.Header().Set("Content-Type", "application/json")
	v.w.Header().Set("Content-Disposition", `attachment; filename="`+string(id)+`.json"`)
	_, _ = v.w.Write(append(events.CanonicalOf(passport), '\n'))
}
