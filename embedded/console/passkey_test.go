package console_test

import (
	"errors"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// invite creates a passkey invitation for a user of the main tenant.
func (f *fixture) invite(who string) (path string) {
	f.Helper()
	h, err := home.Open(f.dir, "")
	if err != nil {
		f.Fatal(err)
	}
	users, err := h.Users()
	if err != nil {
		f.Fatal(err)
	}
	for _, u := range users {
		if string(u.Principal) == who {
			secret, err := h.Invite(home.Invitation{User: events.ActorOf(u.Tenant, u.Principal), PublicKey: u.PublicKey, InvitedBy: "the test", Until: events.InstantOf(time.Now().Add(time.Hour))})
			if err != nil {
				f.Fatal(err)
			}
			return "/invitations/" + secret
		}
	}
	f.Fatal("no user ", who)
	return ""
}

// passkeyForm returns the form fields that a browser submits for a passkey.
func passkeyForm(s events.WebAuthn, more ...string) url.Values {
	form := url.Values{"authenticator_data": {s.AuthenticatorData}, "client_data_json": {s.ClientDataJSON}, "credential_id": {s.CredentialID}, "signature": {s.Signature}}
	for i := 0; i < len(more); i += 2 {
		form.Add(more[i], more[i+1])
	}
	return form
}

// register uses an invitation to register the device's passkey, which also signs the user in.
func (b *browser) register(d *rehearsal.Device, invitation string) {
	b.Helper()
	if status, text := b.get(invitation); status != http.StatusOK || !strings.Contains(text, "Register a passkey") {
		b.Fatalf("%d\n%s", status, text)
	}
	w, key := d.Register(strings.TrimPrefix(invitation, "/invitations/"))
	if status, text := b.post(invitation, passkeyForm(w, "public_key", key)); status != http.StatusSeeOther {
		b.Fatalf("%d\n%s", status, text)
	}
}

// withNonce adds a nonce to a statement, so that a passkey can sign it.
func withNonce(t *testing.T, text string) string {
	t.Helper()
	s, err := policy.ParseStatement(text)
	if err != nil {
		t.Fatal(err)
	}
	s.Nonce = rehearsal.StatementNonce(text)
	return s.Text()
}

// A real node accepts a passkey signature only if it was made for the same effect, at the same
// origin and with the registered passkey.
func TestApproveWithPasskey(t *testing.T) {
	t.Parallel()
	w := newFixture(t)
	phone, other := rehearsal.NewDevice("phone", w.url), rehearsal.NewDevice("other", w.url)
	b := &browser{fixture: w}
	link := w.invite("approver")
	stray, key := rehearsal.NewDevice("phone", "https://example.org").Register(strings.TrimPrefix(link, "/invitations/"))
	if status, _ := b.post(link, passkeyForm(stray, "public_key", key)); status != http.StatusBadRequest {
		t.Errorf("registered a passkey from another origin: %d", status)
	}
	made, _ := phone.Register(strings.TrimPrefix(link, "/invitations/"))
	if status, _ := b.post(link, passkeyForm(made, "public_key", other.Passkey().PublicKey)); status != http.StatusBadRequest {
		t.Errorf("registered a passkey with a key that is not the device's: %d", status)
	}
	b.register(phone, link)
	if status, text := b.get("/approvals"); status != http.StatusOK || !strings.Contains(text, "Nothing awaits your approval") {
		t.Fatalf("not signed in: %d\n%s", status, text)
	}
	if status, _ := b.get(link); status != http.StatusGone {
		t.Errorf("the invitation is still valid after use: %d", status)
	}

	one, two, three := w.pay("shop", "r", "1", "alice", 6000), w.pay("shop", "r", "2", "bob", 7000), w.pay("shop", "r", "3", "carla", 8000)
	waits := map[events.EffectID]wire.Pending{}
	list, err := w.clientAs("approver").Pending(t.Context(), wire.PendingRequest{})
	if err != nil || len(list.Pending) != 3 {
		t.Fatal(len(list.Pending), err)
	}
	for _, p := range list.Pending {
		waits[p.EffectID] = p
	}
	text := withNonce(t, waits[one.EffectID].Statement)
	approve := func(id events.EffectID, s *events.WebAuthn) (wire.Effect, error) {
		return w.clientAs("approver").Approve(t.Context(), wire.ApprovalRequest{EffectID: id, Statement: text, WebAuthn: s})
	}
	altered := *phone.Sign(text)
	altered.ClientDataJSON = altered.ClientDataJSON[:40] + "A" + altered.ClientDataJSON[41:]
	for name, s := range map[string]*events.WebAuthn{
		"altered":                   &altered,
		"wrong origin":              phone.Sign(text, func(s *rehearsal.Said) { s.Origin = "https://example.org" }),
		"wrong passkey":             other.Sign(text),
		"without user verification": phone.Sign(text, func(s *rehearsal.Said) { s.Flags = 0x01 }),
	} {
		assertApprovalInvalid(t, name, approve, one.EffectID, s)
	}
	assertApprovalInvalid(t, "replayed for another effect", approve, two.EffectID, phone.Sign(text))
	if x, err := approve(one.EffectID, phone.Sign(text)); err != nil || x.State != wire.StateAdmitted {
		t.Fatal(x.State, err)
	}

	// Approve a batch of two effects, one of which has already been withdrawn.
	batch := policy.Batch{V: policy.BatchVersion, LedgerID: events.LedgerID(w.node.Ready().LedgerID), Approver: "main/approver", Decision: policy.DecisionApprove,
		IssuedAt: events.InstantOf(time.Now()), Nonce: rehearsal.StatementNonce("two")}
	var several []wire.Stated
	for _, id := range []events.EffectID{two.EffectID, three.EffectID} {
		several = append(several, wire.Stated{EffectID: id, Statement: waits[id].Statement})
		batch.Statements = append(batch.Statements, events.DigestBytes([]byte(waits[id].Statement)))
	}
	if _, err := w.clientAs("producer").Withdraw(t.Context(), wire.EffectReasonRequest{EffectID: three.EffectID}); err != nil {
		t.Fatal(err)
	}
	all, err := w.clientAs("approver").ApproveAll(t.Context(), wire.ApprovalRequest{Effects: &several, Statement: batch.Text(), WebAuthn: phone.Sign(batch.Text())})
	if err != nil || len(all.Items) != 2 || all.Items[0].Error != nil || all.Items[0].State != wire.StateAdmitted || all.Items[1].Error == nil || all.Items[1].Error.Code != wire.Revoked {
		t.Fatalf("%s %v", events.CanonicalOf(all), err)
	}

	// The passkey survives a reload of the user list. Removing the passkey ends the session that
	// was started with it.
	if err := w.node.Reload(t.Context()); err != nil {
		t.Fatal(err)
	}
	if status, _ := b.get("/approvals"); status != http.StatusOK {
		t.Errorf("a reload ends the session: %d", status)
	}
	h, err := home.Open(w.dir, "")
	if err == nil {
		err = h.LosePasskey(home.LostPasskey{User: "main/approver", ID: phone.ID})
	}
	if err = errors.Join(err, w.node.Reload(t.Context())); err != nil {
		t.Fatal(err)
	}
	// Wait for the node to apply the entry.
	for deadline := time.Now().Add(waitTimeout); ; time.Sleep(10 * time.Millisecond) {
		if status, _ := b.get("/approvals"); status == http.StatusUnauthorized {
			break
		}
		if time.Now().After(deadline) {
			t.Fatal("the session of a removed passkey is still valid")
		}
	}
}

func assertApprovalInvalid(t *testing.T, name string, approve func(events.EffectID, *events.WebAuthn) (wire.Effect, error), id events.EffectID, s *events.WebAuthn) {
	t.Helper()
	var refusal *wire.Error
	if _, err := approve(id, s); !errors.As(err, &refusal) || refusal.Code != wire.ApprovalInvalid {
		t.Errorf("%s: %v", name, err)
	}
}
