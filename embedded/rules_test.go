package embedded_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/go-json-experiment/json"
	"github.com/nats-io/nkeys"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/tiertest"
	"github.com/effectd/effectd/events/wire"
)

const (
	forbidChargesPolicy = `permit (principal, action, resource);
@id("no-charges") forbid (principal, action in [Action::"commit", Action::"request_approval"], resource == Operation::"charge");`
	observeOnlyPolicy = `permit (principal, action == Action::"observe", resource);`
)

func (r *fixture) reload() {
	r.Helper()
	if err := r.node.Reload(r.Context()); err != nil {
		r.Fatal(err)
	}
}

// checkReloadError checks that a reload fails without writing to the log, and that the error
// message contains all of the given words.
func (r *fixture) checkReloadError(words ...string) {
	r.Helper()
	before := r.lastSeq()
	err := r.node.Reload(r.Context())
	if err == nil {
		r.Fatal("reloaded")
	}
	for _, w := range words {
		if !strings.Contains(err.Error(), w) {
			r.Errorf("%q is missing: %v", w, err)
		}
	}
	if last := r.lastSeq(); last != before {
		r.Errorf("a refused reload wrote entry %d", last)
	}
}

// If a policy change forbids an effect after its permit was issued but before it is admitted, the
// effect is refused. No budget is reserved and nothing is sent (specification sections 7, 11).
func TestPolicyChangeBeforeAdmissionRefusesEffect(t *testing.T) {
	t.Parallel()
	s := newService(t)
	r := startFixture(t, s)
	e, err := r.userClient("producer").Prepare(t.Context(), newChargeRequest("r", "c", 5))
	if err != nil || e.State != wire.StatePermitted {
		t.Fatal(err, formatEffect(e))
	}
	r.writeFile("policy.cedar", forbidChargesPolicy)
	r.reload()
	_, err = r.userClient("producer").Admit(t.Context(), wire.AdmitRequest{EffectID: e.EffectID, BindingDigest: e.BindingDigest, SealedContext: newSealedContext("r", "c")})
	wantRefusal(t, err, wire.PolicyDenied)
	after := r.getEffect(e.EffectID)
	if after.State != wire.StateRefused || after.Reason != events.ReasonPolicyDenied || after.Permit.State != wire.PermitRevoked {
		t.Fatal(formatEffect(after))
	}
	// Switching to a permissive policy allows new effects, but the refused effect stays refused.
	r.writeFile("policy.cedar", `permit (principal, action, resource);`)
	r.reload()
	_, err = r.userClient("producer").Admit(t.Context(), wire.AdmitRequest{EffectID: e.EffectID, BindingDigest: e.BindingDigest, SealedContext: newSealedContext("r", "c")})
	wantRefusal(t, err, wire.PolicyDenied)
	wantSettled(t, r.submit("r", "d"), events.OutcomeSucceeded)
	r.checkBudget(0, 5, 0)
	s.checkSends(t, 1)
	foldAndCheck(t, readAll(t, r.attachLog()))
}

// Each change to the policy creates one new revision. If the policy has not changed, neither a
// reload nor a restart writes anything to the log (specification sections 4, 11).
func TestEachPolicyChangeCreatesOneRevision(t *testing.T) {
	t.Parallel()
	r := startFixture(t, newService(t))
	check := func(want int) {
		t.Helper()
		if n := countEvents(readAll(t, r.attachLog()), events.TypePolicyChanged, ""); n != want {
			t.Fatalf("%d events, want %d", n, want)
		}
		eventually(t, "status reports the revision", func() bool { return r.status().PolicyRevision == int64(want) })
	}
	check(1)
	r.reload()
	check(1)
	r.writeFile("policy.cedar", forbidChargesPolicy)
	r.reload()
	check(2)
	before := r.lastSeq()
	r.reload()
	if last := r.lastSeq(); last != before {
		t.Errorf("unchanged files wrote entry %d", last)
	}
	// simulate a different editor's formatting
	r.writeFile("policy.cedar", forbidChargesPolicy+"\n\n")
	r.reload()
	check(2)
	r.writeFile("policy.cedar", forbidChargesPolicy+"\n// for good")
	r.reload()
	check(3)
	r.restart()
	check(3)
}

// If any configuration file is invalid, a reload changes nothing and reports every error with its
// file name and line number (invariant M8).
func TestInvalidReloadChangesNothing(t *testing.T) {
	t.Parallel()
	s := newService(t)
	r := startFixture(t, s)
	r.addUser("second", events.RoleProducer)
	refund := strings.NewReplacer("URL", s.URL, "name: charge", "name: refund").Replace(chargeContract)
	r.writeFile("operations/refund.yaml", refund)
	r.writeFile("policy.cedar", observeOnlyPolicy+"\n"+`permit (principal, action == Action::"commit", resource == Operation::"refnd")
when { context.payload.amuont > 1 && context.amount > 2 };`)
	r.checkReloadError("policy.cedar:2: unknown operation \"refnd\"", "policy.cedar:3: unknown attribute amuont of context.payload", "policy.cedar:3: unknown attribute amount of context")

	// An editor can leave the file empty for a moment while saving it.
	for _, emptied := range []string{"", "// @id(\"gone\")\n"} {
		r.writeFile("policy.cedar", emptied)
		r.checkReloadError("does not contain any policies")
	}
	r.writeFile("policy.cedar", observeOnlyPolicy)
	first := strings.ReplaceAll(chargeContract, "URL", s.URL)
	r.writeFile("operations/charge.yaml", strings.Replace(first, "timeout: 60s", "timeout: 59s", 1))
	r.checkReloadError("operations/charge.yaml: operation charge version 1 is already registered with a different contract")
	r.writeFile("operations/charge.yaml", first)
	r.writeFile("operations/twice.yaml", strings.Replace(refund, "timeout: 60s", "timeout: 59s", 1))
	r.checkReloadError("operations/twice.yaml: operation refund version 1 is also defined", "operations/refund.yaml")
	r.writeFile("operations/twice.yaml", "name: [")
	r.writeFile("policy.cedar", "permit (")
	r.checkReloadError("twice.yaml:1", "policy.cedar:1")
	wantSettled(t, r.submit("r", "c"), events.OutcomeSucceeded) // the rules are unchanged

	r.writeFile("operations/twice.yaml", refund)
	r.writeFile("policy.cedar", observeOnlyPolicy)
	users, err := os.ReadFile(r.openHome().UsersFile())
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(r.openHome().UsersFile()); err != nil {
		t.Fatal(err)
	}
	r.checkReloadError("users.yaml: the change would remove the last operator")
	r.writeFile("users.yaml", string(users))
	r.reload()
	_, err = r.userClient("producer").Submit(t.Context(), wire.SubmitRequest{PrepareRequest: newChargeRequest("r", "d", 5)})
	wantRefusal(t, err, wire.PolicyDenied)

	var info struct {
		Reloads int64  `json:"reloads"`
		Refused string `json:"refused"`
		Policy  int64  `json:"policy_revision"`
		SHA256  string `json:"policy_sha256"`
	}
	text, err := os.ReadFile(filepath.Join(r.dir, "node.json"))
	if err == nil {
		err = json.Unmarshal(text, &info)
	}
	if err != nil || info.Reloads != 8 || info.Refused != "" || info.Policy != 2 || info.SHA256 != string(events.DigestBytes([]byte(observeOnlyPolicy))) {
		t.Errorf("node.json: %v %s", err, text)
	}
}

// A user list that is too large to store in the log is refused with an error that names the file.
// The node keeps serving the users that are already in the log.
func TestOversizedUserListIsRefused(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	r := startFixture(t, newService(t))
	users, err := r.openHome().Users()
	if err != nil {
		t.Fatal(err)
	}
	busy := events.User{Tenant: "main", Principal: "busy", Role: events.RoleExecutor}
	for i := range 35_000 {
		busy.Operations = append(busy.Operations, fmt.Sprintf("%060d", i))
	}
	if _, _, err := r.openHome().AddUser(home.NewUser{Principal: busy.Principal, Role: busy.Role, Operations: busy.Operations}); !errors.Is(err, home.ErrTableTooLong) {
		t.Errorf("added: %v", err)
	}
	key, err := nkeys.CreateUser()
	if err != nil {
		t.Fatal(err)
	}
	if busy.PublicKey, err = key.PublicKey(); err != nil {
		t.Fatal(err)
	}
	if err := r.openHome().SetUsers(append(users, busy)); err != nil {
		t.Fatal(err)
	}
	r.checkReloadError("users.yaml", "too large", "effectd policy apply")
	r.restart()
	r.submit("r", "c")
	if err := r.openHome().SetUsers(users); err != nil {
		t.Fatal(err)
	}
	r.reload()
}
