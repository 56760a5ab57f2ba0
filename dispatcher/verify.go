package dispatcher

import (
	"bytes"
	"errors"
	"fmt"
	"maps"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
)

// verifyAdmission recomputes the digests in an effect's admission from the effect's record, and
// returns an error if any of them does not match. This ensures that the dispatcher never acts on
// unchecked data.
func verifyAdmission(s *aggregate.State, e *aggregate.Effect) error {
	p, a := e.Prepared, e.Admission
	receipt := a.Receipt
	receipt.ReceiptID = ""
	for _, check := range []struct {
		field string
		ok    bool
	}{
		{"payload_sha256", p.PayloadRef != "" || events.DigestBytes(p.Payload) == p.Binding.PayloadSHA256},
		{"context_sha256", events.DigestOf(&p.Context) == p.Binding.ContextSHA256},
		{"binding_digest", events.DigestOf(&p.Binding) == p.BindingDigest && a.Intent.BindingDigest == p.BindingDigest},
		{"permit", e.Permit != nil && e.Permit.EffectID == e.ID && e.Permit.BindingDigest == p.BindingDigest},
		{"permit_sha256", e.Permit != nil && events.DigestOf(e.Permit) == a.Intent.PermitSHA256},
		{"intent_sha256", events.DigestOf(&a.Intent) == a.IntentSHA256},
		{"receipt_id", "rc_"+events.DigestOf(&receipt) == events.Digest(a.Receipt.ReceiptID)},
		{"store_fingerprint", s.Head().Pinned(receipt.StoreFingerprint)},
	} {
		if !check.ok {
			return fmt.Errorf("effect %s at position %s: %s does not match the rest of the effect's record", e.ID, a.Position, check.field)
		}
	}
	return nil
}

// verifyPayload checks that a protected payload matches the values recorded in the log, because
// policy, approval and budget decisions were based on those values.
func verifyPayload(p *events.Prepared, c *operation.Contract, payload operation.Payload) error {
	if p.PayloadRef == "" {
		return nil // the whole payload is in the log
	}
	if c.Guarded { // the log has a keyed digest of the arguments
		payload = aggregate.WithCallDigest(payload, aggregate.CallDigestIn(p.Exposed))
	}
	resource, err := c.Resource(payload)
	if err != nil || resource != p.Binding.Resource {
		return errors.New("the protected payload was altered: its resource differs from the one in the effect's binding")
	}
	if bound, err := c.Bound(payload); err != nil || !maps.Equal(bound, p.Binding.MaxCost) {
		return errors.New("the protected payload was altered: its maximum cost differs from the one in the effect's binding")
	}
	if !bytes.Equal(events.CanonicalOf(c.Exposed(payload)), p.Exposed) {
		return errors.New("the protected payload was altered: its exposed fields differ from those recorded in the log")
	}
	return nil
}
