package testnode

import (
	"os"
	"path/filepath"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

const (
	ForbidChargesPolicy = `permit (principal, action, resource);
@id("no-charges") forbid (principal, action in [Action::"commit", Action::"request_approval"], resource == Operation::"charge");`
	ObserveOnlyPolicy = `permit (principal, action == Action::"observe", resource);`
)

func (r *Fixture) Reload() {
	r.Helper()
	Must(r, r.Node.Reload(r.Context()))
}

// LargeChargePolicy lets any user commit a charge of up to $10.00, and requires approval for larger
// charges.
const LargeChargePolicy = `
permit (principal, action in [Action::"commit", Action::"request_approval"], resource);
@id("large") @reason("more than 10.00")
forbid (principal, action == Action::"commit", resource) when { context.max_cost.usd_cents > 1000 };
permit (principal, action in [Action::"observe", Action::"reconcile"], resource);
`

func (r *Fixture) ListPending(who string) []wire.Pending {
	r.Helper()
	l, err := r.UserClient(who).Pending(r.Context(), wire.PendingRequest{})
	Must(r, err)
	return l.Pending
}

// Sign signs text with a user's key.
func (r *Fixture) Sign(who, text string) policy.Signed {
	r.Helper()
	seed, err := os.ReadFile(filepath.Join(r.Dir, "keys", who+".nk"))
	Must(r, err)
	signed, err := policy.Sign(seed, text)
	Must(r, err)
	return signed
}

// NewSignedDecision returns a request to approve or deny an effect. The request contains the
// statement `text`, signed by the user `who`.
func (r *Fixture) NewSignedDecision(who string, id events.EffectID, text string) wire.ApprovalRequest {
	r.Helper()
	s := r.Sign(who, text)
	return wire.ApprovalRequest{EffectID: id, Statement: s.Statement, Signature: s.Signature, PublicKey: s.PublicKey}
}

func (r *Fixture) Approve(p wire.Pending) (wire.Effect, error) {
	r.Helper()
	return r.UserClient("approver").Approve(r.Context(), r.NewSignedDecision("approver", p.EffectID, p.Statement))
}

// AddUserAndReload adds a user and reloads the running node.
func (r *Fixture) AddUserAndReload(name events.Principal, role events.Role) {
	r.Helper()
	r.AddUser(name, role)
	r.Reload()
}

func (r *Fixture) AddUser(name events.Principal, role events.Role) {
	r.Helper()
	if _, _, err := r.OpenHome().AddUser(home.NewUser{Principal: name, Role: role}); err != nil {
		r.Fatal(err)
	}
}
