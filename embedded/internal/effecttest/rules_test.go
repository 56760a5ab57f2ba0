package effecttest

import (
	"encoding/json/v2"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nats-io/nkeys"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// checkReloadError checks that a reload fails without writing to the log, and that the error
// message contains all of the given words.
func checkReloadError(r *testnode.Fixture, words ...string) {
	r.Helper()
	before := r.LastSeq()
	err := r.Node.Reload(r.Context())
	if err == nil {
		r.Fatal("reloaded")
	}
	for _, w := range words {
		if !strings.Contains(err.Error(), w) {
			r.Errorf("%q is missing: %v", w, err)
		}
	}
	if last := r.LastSeq(); last != before {
		r.Errorf("a refused reload wrote entry %d", last)
	}
}

// If a policy change forbids an effect after its permit was issued but before it is admitted, the
// effect is refused. No budget is reserved and nothing is sent (specification sections 7, 11).
func TestPolicyChangeBeforeAdmissionRefusesEffect(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	r := testnode.Start(t, s)
	e, err := r.UserClient("producer").Prepare(t.Context(), testnode.NewChargeRequest("r", "c", 5))
	if err != nil || e.State != wire.StatePermitted {
		t.Fatal(err, testnode.FormatEffect(e))
	}
	r.WriteFile("policy.cedar", testnode.ForbidChargesPolicy)
	r.Reload()
	_, err = r.UserClient("producer").Admit(t.Context(), wire.AdmitRequest{EffectID: e.EffectID, BindingDigest: e.BindingDigest, SealedContext: testnode.NewSealedContext("r", "c")})
	testnode.WantRefusal(t, err, wire.PolicyDenied)
	after := r.GetEffect(e.EffectID)
	if after.State != wire.StateRefused || after.Reason != events.ReasonPolicyDenied || after.Permit.State != wire.PermitRevoked {
		t.Fatal(testnode.FormatEffect(after))
	}
	// Switching to a permissive policy allows new effects, but the refused effect stays refused.
	r.WriteFile("policy.cedar", `permit (principal, action, resource);`)
	r.Reload()
	_, err = r.UserClient("producer").Admit(t.Context(), wire.AdmitRequest{EffectID: e.EffectID, BindingDigest: e.BindingDigest, SealedContext: testnode.NewSealedContext("r", "c")})
	testnode.WantRefusal(t, err, wire.PolicyDenied)
	testnode.WantSettled(t, r.Submit("r", "d"), events.OutcomeSucceeded)
	r.CheckBudget(0, 5, 0)
	s.CheckSends(t, 1)
	testnode.FoldAndCheck(t, testnode.ReadAll(t, r.AttachLog()))
}

// Each change to the policy creates one new revision. If the policy has not changed, neither a
// reload nor a restart writes anything to the log (specification sections 4, 11).
func TestEachPolicyChangeCreatesOneRevision(t *testing.T) {
	t.Parallel()
	r := testnode.Start(t, testnode.NewService(t))
	check := func(want int) {
		t.Helper()
		if n := testnode.CountEvents(testnode.ReadAll(t, r.AttachLog()), events.TypePolicyChanged, ""); n != want {
			t.Fatalf("%d events, want %d", n, want)
		}
		testnode.Eventually(t, "status reports the revision", func() bool { return r.Status().PolicyRevision == int64(want) })
	}
	check(1)
	r.Reload()
	check(1)
	r.WriteFile("policy.cedar", testnode.ForbidChargesPolicy)
	r.Reload()
	check(2)
	before := r.LastSeq()
	r.Reload()
	if last := r.LastSeq(); last != before {
		t.Errorf("unchanged files wrote entry %d", last)
	}
	// simulate a different editor's formatting
	r.WriteFile("policy.cedar", testnode.ForbidChargesPolicy+"\n\n")
	r.Reload()
	check(2)
	r.WriteFile("policy.cedar", testnode.ForbidChargesPolicy+"\n// for good")
	r.Reload()
	check(3)
	r.Restart()
	check(3)
}

// If any configuration file is invalid, a reload changes nothing and reports every error with its
// file name and line number (invariant M8).
func TestInvalidReloadChangesNothing(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	r := testnode.Start(t, s)
	r.AddUser("second", events.RoleProducer)
	refund := strings.NewReplacer("URL", s.URL, "name: charge", "name: refund").Replace(testnode.ChargeContract)
	r.WriteFile("operations/refund.yaml", refund)
	r.WriteFile("policy.cedar", testnode.ObserveOnlyPolicy+"\n"+`permit (principal, action == Action::"commit", resource == Operation::"refnd")
when { context.payload.amuont > 1 && context.amount > 2 };`)
	checkReloadError(r, "policy.cedar:2: unknown operation \"refnd\"", "policy.cedar:3: unknown attribute amuont of context.payload", "policy.cedar:3: unknown attribute amount of context")

	// An editor can leave the file empty for a moment while saving it.
	for _, emptied := range []string{"", "// @id(\"gone\")\n"} {
		r.WriteFile("policy.cedar", emptied)
		checkReloadError(r, "does not contain any policies")
	}
	r.WriteFile("policy.cedar", testnode.ObserveOnlyPolicy)
	first := strings.ReplaceAll(testnode.ChargeContract, "URL", s.URL)
	r.WriteFile("operations/charge.yaml", strings.Replace(first, "timeout: 60s", "timeout: 59s", 1))
	checkReloadError(r, "operations/charge.yaml: operation charge version 1 is already registered with a different contract")
	r.WriteFile("operations/charge.yaml", first)
	r.WriteFile("operations/twice.yaml", strings.Replace(refund, "timeout: 60s", "timeout: 59s", 1))
	checkReloadError(r, "operations/twice.yaml: operation refund version 1 is also defined", "operations/refund.yaml")
	r.WriteFile("operations/twice.yaml", "name: [")
	r.WriteFile("policy.cedar", "permit (")
	checkReloadError(r, "twice.yaml:1", "policy.cedar:1")
	testnode.WantSettled(t, r.Submit("r", "c"), events.OutcomeSucceeded) // the rules are unchanged

	r.WriteFile("operations/twice.yaml", refund)
	r.WriteFile("policy.cedar", testnode.ObserveOnlyPolicy)
	users, err := os.ReadFile(r.OpenHome().UsersFile())
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(r.OpenHome().UsersFile()); err != nil {
		t.Fatal(err)
	}
	checkReloadError(r, "users.yaml: the change would remove the last operator")
	r.WriteFile("users.yaml", string(users))
	r.Reload()
	_, err = r.UserClient("producer").Submit(t.Context(), wire.SubmitRequest{PrepareRequest: testnode.NewChargeRequest("r", "d", 5)})
	testnode.WantRefusal(t, err, wire.PolicyDenied)

	var info struct {
		Reloads int64  `json:"reloads"`
		Refused string `json:"refused"`
		Policy  int64  `json:"policy_revision"`
		SHA256  string `json:"policy_sha256"`
	}
	text, err := os.ReadFile(filepath.Join(r.Dir, "node.json"))
	if err == nil {
		err = json.Unmarshal(text, &info)
	}
	if err != nil || info.Reloads != 8 || info.Refused != "" || info.Policy != 2 || info.SHA256 != string(events.DigestBytes([]byte(testnode.ObserveOnlyPolicy))) {
		t.Errorf("node.json: %v %s", err, text)
	}
}

// A user list that is too large to store in the log is refused with an error that names the file.
// The node keeps serving the users that are already in the log.
func TestOversizedUserListIsRefused(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	r := testnode.Start(t, testnode.NewService(t))
	users, err := r.OpenHome().Users()
	if err != nil {
		t.Fatal(err)
	}
	busy := events.User{Tenant: "main", Principal: "busy", Role: events.RoleExecutor}
	for i := range 35_000 {
		busy.Operations = append(busy.Operations, fmt.Sprintf("%060d", i))
	}
	if _, _, err := r.OpenHome().AddUser(home.NewUser{Principal: busy.Principal, Role: busy.Role, Operations: busy.Operations}); !errors.Is(err, home.ErrTableTooLong) {
		t.Errorf("added: %v", err)
	}
	key, err := nkeys.CreateUser()
	if err != nil {
		t.Fatal(err)
	}
	if busy.PublicKey, err = key.PublicKey(); err != nil {
		t.Fatal(err)
	}
	if err := r.OpenHome().SetUsers(append(users, busy)); err != nil {
		t.Fatal(err)
	}
	checkReloadError(r, "users.yaml", "too large", "effectd policy apply")
	r.Restart()
	r.Submit("r", "c")
	if err := r.OpenHome().SetUsers(users); err != nil {
		t.Fatal(err)
	}
	r.Reload()
}
