package aggregate_test

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/oklog/ulid/v2"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

func wantRefusal(t *testing.T, d aggregate.Decision, want wire.Code) {
	t.Helper()
	if d.Refusal == nil || d.Refusal.Code != want {
		t.Errorf("refusal = %+v, want %s", d.Refusal, want)
	}
}

func mustSucceed(t *testing.T, d aggregate.Decision) aggregate.Decision {
	t.Helper()
	if d.Refusal != nil {
		t.Fatal(d.Refusal)
	}
	return d
}

func submitCharge(causal string) aggregate.Prepare {
	return rehearsal.Submit(rehearsal.Producer, "charge", plainPayload, "run", events.CausalID(causal))
}

// When a limit is reached, new effects are refused and existing effects are kept (specification
// sections 12, 14).
func TestLimitsRefuseNewEffects(t *testing.T) {
	for _, c := range []struct {
		name string
		set  func(*events.Limits)
		want wire.Code
	}{
		{"records", func(l *events.Limits) { l.EffectRecords = 2 }, wire.CapacityExhausted},
		{"live bytes", func(l *events.Limits) { l.LiveBytes = 12_000 }, wire.CapacityExhausted},
		{"quota", func(l *events.Limits) { l.PreparedPerPrincipal = 2 }, wire.QuotaExceeded},
		{"record size", func(l *events.Limits) { l.RecordBytes = 1000 }, wire.RecordTooLarge},
	} {
		t.Run(c.name, func(t *testing.T) {
			limits := rehearsal.Limits
			c.set(&limits)
			w := rehearsal.NewLimited(limits)
			var last aggregate.Decision
			for i := range 8 {
				cmd := submitCharge(fmt.Sprint(i))
				cmd.Admit = false
				last = w.Do(cmd)
				if last.Refusal != nil {
					break
				}
			}
			wantRefusal(t, last, c.want)
			if len(last.Events) > 0 {
				t.Error("a refused request left events")
			}
			w.State.EachEffect(func(e *aggregate.Effect) bool {
				if e.State != wire.StatePermitted {
					t.Errorf("a live effect became %s", e.State)
				}
				return true
			})
		})
	}
}

// The quota is per principal, so one principal cannot starve the others.
func TestQuotaIsPerPrincipal(t *testing.T) {
	limits := rehearsal.Limits
	limits.PreparedPerPrincipal = 1
	w := rehearsal.NewLimited(limits)
	hold := func(c aggregate.Caller, causal string) aggregate.Decision {
		return w.Do(rehearsal.Prepare(c, "charge", plainPayload, events.RunID(c.Principal), events.CausalID(causal)))
	}
	first := mustSucceed(t, hold(rehearsal.Producer, "1"))
	wantRefusal(t, hold(rehearsal.Producer, "2"), wire.QuotaExceeded)
	mustSucceed(t, hold(rehearsal.Other, "1"))
	// Admitted effects do not count toward the quota.
	mustSucceed(t, w.Do(w.Admit(rehearsal.Producer, first.EffectID)))
	mustSucceed(t, hold(rehearsal.Producer, "3"))
}

// Every caller-supplied value that is recorded has a size limit.
func TestRecordsAreBounded(t *testing.T) {
	w := rehearsal.New()
	long := strings.Repeat("x", aggregate.MaxReason+1)
	e := mustSucceed(t, w.Do(rehearsal.Prepare(rehearsal.Producer, "charge", plainPayload, "run", "1"))).EffectID
	for _, c := range []aggregate.Command{
		aggregate.CloseTask{Caller: rehearsal.Operator, TaskID: "t", Reason: long},
		aggregate.CancelRun{Caller: rehearsal.Producer, RunID: "run", Reason: long},
		aggregate.Withdraw{Caller: rehearsal.Producer, EffectID: e, Reason: long},
		aggregate.Revoke{Caller: rehearsal.Operator, EffectID: e, Reason: long},
	} {
		wantRefusal(t, w.Do(c), wire.InvalidRequest)
	}
	task := w.OpenTask(rehearsal.Operator, "crowded", "", nil)
	for i := range 2000 {
		task.Request.Holders = append(task.Request.Holders, events.Actor(fmt.Sprintf("main/%050d", i)))
	}
	wantRefusal(t, w.Do(task), wire.RecordTooLarge)
	big := rehearsal.Prepare(rehearsal.Producer, "note", `{"account":"`+strings.Repeat("x", 65_000)+`"}`, "run", "2")
	wantRefusal(t, w.Do(big), wire.RecordTooLarge)
}

// If the ledger lets an effect wait for approval, the approval is guaranteed to fit in a record
// when it arrives.
func TestApprovalAlwaysFitsInRecord(t *testing.T) {
	w := rehearsal.New()
	for n := 50_000; n < 64_000; n += 500 {
		payload := fmt.Sprintf(`{"account":"b","amount":1,"memo":%q}`, strings.Repeat("x", n))
		d := w.Do(rehearsal.Prepare(rehearsal.Producer, "wire", payload, "run", events.CausalID(fmt.Sprint(n))))
		if d.Refusal != nil {
			wantRefusal(t, d, wire.RecordTooLarge)
			continue
		}
		for _, b := range mustSucceed(t, w.Do(w.Approve(rehearsal.Approver, d.EffectID))).Encoded {
			if int64(len(b)) > rehearsal.Limits.RecordBytes {
				t.Fatalf("an approval of %d bytes", len(b))
			}
		}
	}
}

// An admission that reserves budget in many nested tasks is checked against the record size limit.
func TestNestedTaskAdmissionRespectsRecordLimit(t *testing.T) {
	limits := rehearsal.Limits
	limits.RecordBytes = 12_000
	w := rehearsal.NewLimited(limits)
	parent := events.TaskID("t")
	for i := range aggregate.MaxTaskDepth - 1 {
		id := events.TaskID(fmt.Sprintf("%d-%s", i, strings.Repeat("deep", 50)))
		mustSucceed(t, w.Do(w.OpenTask(rehearsal.Producer, id, parent, events.Amounts{"usd_cents": 1000})))
		parent = id
	}
	wantRefusal(t, w.Do(w.OpenTask(rehearsal.Producer, "deeper", parent, nil)), wire.InvalidRequest)
	cmd := submitCharge("1")
	cmd.Request.TaskID = parent
	d := w.Do(cmd)
	wantRefusal(t, d, wire.RecordTooLarge)
	if e := w.State.Effect(d.EffectID); e == nil || e.State != wire.StatePermitted {
		t.Error("the effect is not permitted after its admission was refused")
	}
}

// A permit expires at the earliest of all applicable expiry times (specification section 11).
func TestPermitExpiresAtEarliestBound(t *testing.T) {
	w := rehearsal.New()
	text := strings.ReplaceAll(rehearsal.Charge(1).Text, "retention: 24h", "retention: 90s")
	contract := rehearsal.Contract(strings.Replace(text, "version: 1", "version: 2", 1))
	mustSucceed(t, w.Do(w.RegisterBeside(contract)))
	permitted := func(cmd aggregate.Prepare) time.Duration {
		e := w.State.Effect(mustSucceed(t, w.Do(cmd)).EffectID)
		return e.Permit.ExpiresAt.Sub(e.CreatedAt)
	}
	cmd := submitCharge("1")
	if got := permitted(cmd); got != 90*time.Second {
		t.Errorf("the permit is valid for %s, want the key retention of 90 s", got)
	}
	cmd = submitCharge("2")
	cmd.Request.Version = 1
	if got := permitted(cmd); got != 300*time.Second {
		t.Errorf("the permit is valid for %s, want 300 s", got)
	}
	seen := rehearsal.Contract(strings.NewReplacer("version: 1", "version: 3", "from: precondition.etag}", "from: precondition.etag, validity: 20s}").Replace(rehearsal.Charge(1).Text))
	mustSucceed(t, w.Do(w.RegisterBeside(seen)))
	cmd = submitCharge("4")
	cmd.Request.Version, cmd.Request.Precondition = 3, events.Raw(`{"etag":"x"}`)
	if got := permitted(cmd); got != 20*time.Second {
		t.Errorf("the permit is valid for %s, want the precondition's validity of 20 s", got)
	}
	cmd = submitCharge("5")
	cmd.Request.Version = 3
	if got := permitted(cmd); got != 300*time.Second {
		t.Errorf("without a precondition the permit is valid for %s, want 300 s", got)
	}
	cmd = submitCharge("3")
	cmd.Request.Version, cmd.ExpiresAt = 1, w.At.Add(10*time.Second)
	if got := permitted(cmd); got > 10*time.Second {
		t.Errorf("the permit is valid for %s, want at most the binding's 10 s", got)
	}
}

// Every refusal reason maps to its error code (specification section 7).
func TestRefusalReasonsMapToErrorCodes(t *testing.T) {
	for reason, code := range map[events.Reason]wire.Code{
		events.ReasonPolicyDenied: wire.PolicyDenied, events.ReasonApprovalDenied: wire.PolicyDenied, events.ReasonExpired: wire.Expired,
		events.ReasonWithdrawn: wire.Revoked, events.ReasonRevoked: wire.Revoked, events.ReasonTaskClosed: wire.TaskClosed,
		events.ReasonRunCancelled: wire.RunCancelled, events.ReasonOperationRetired: wire.OperationRetired,
		events.ReasonContextMismatch: wire.EffectContextMismatch,
	} {
		if got := aggregate.RefusalError(reason); got.Code != code {
			t.Errorf("%s: %s, want %s", reason, got.Code, code)
		}
	}
}

// Callers cannot see effects and tasks outside their scope (specification section 12).
func TestReadsAreScoped(t *testing.T) {
	w := rehearsal.New()
	id := mustSucceed(t, w.Do(submitCharge("1"))).EffectID
	e, task := w.State.Effect(id), w.State.Task("main", "t")
	for _, c := range []struct {
		who          aggregate.Caller
		effect, task bool
	}{
		{rehearsal.Producer, true, true}, {rehearsal.Other, false, true}, {rehearsal.Operator, true, true}, {rehearsal.Auditor, true, true},
		{rehearsal.Approver, true, false}, {rehearsal.Stranger, false, false}, {rehearsal.Foreman, false, false},
		{aggregate.Caller{Tenant: "main", Principal: "nobody"}, false, false},
	} {
		if got := w.State.MaySee(c.who, e); got != c.effect {
			t.Errorf("%s sees the effect: %v", c.who.Actor(), got)
		}
		if got := w.State.MaySeeTask(c.who, task); got != c.task {
			t.Errorf("%s sees the task: %v", c.who.Actor(), got)
		}
	}
	mustSucceed(t, w.Do(aggregate.ChangePolicy{Text: `permit(principal, action == Action::"commit", resource);`}))
	if w.State.MaySee(rehearsal.Auditor, e) {
		t.Error("an auditor sees the effect without the action observe")
	}
	if w.State.MaySee(rehearsal.Producer, nil) || w.State.MaySeeTask(rehearsal.Producer, nil) {
		t.Error("a nil effect or task is visible")
	}
}

// An invalid or ambiguous user list is refused.
func TestInvalidUserListIsRefused(t *testing.T) {
	w := rehearsal.New()
	row := events.User{Tenant: "main", Principal: "new", Role: events.RoleProducer}
	for name, bad := range map[string]func(*events.User){
		"system tenant": func(u *events.User) { u.Tenant = events.SystemTenant }, "system principal": func(u *events.User) { u.Principal = events.SystemPrincipal },
		"invalid token": func(u *events.User) { u.Principal = "a.b" }, "unknown role": func(u *events.User) { u.Role = "owner" },
		"twice": func(u *events.User) { u.Principal = "producer" },
	} {
		u := row
		bad(&u)
		d := w.Do(aggregate.ChangeAccess{Users: append(rehearsal.Users(), u)})
		if wantRefusal(t, d, wire.InvalidRequest); len(d.Events) > 0 {
			t.Error(name, "left events")
		}
	}
	mustSucceed(t, w.Do(aggregate.ChangeAccess{Users: append(rehearsal.Users(), row)}))
}

// A node refuses to open a log that belongs to a different ledger, or that has been moved to a
// different store.
func TestOpenRefusesForeignLedgerOrStore(t *testing.T) {
	w := rehearsal.New()
	open := w.Takeover().(aggregate.OpenLedger)
	foreign, moved := open, open
	foreign.LedgerID, moved.Fingerprint = "01K0000000000000000000ELSE", events.ZeroDigest
	wantRefusal(t, w.Do(foreign), wire.LedgerUntrusted)
	wantRefusal(t, w.Do(moved), wire.LedgerUntrusted)
	mustSucceed(t, w.Do(open))
	changed := rehearsal.Contract(strings.Replace(rehearsal.Charge(1).Text, "Charge a card", "Charge any card", 1))
	wantRefusal(t, w.Do(aggregate.RegisterOperation{Contract: changed}), wire.InvalidRequest)
}

// The state reports the revision and digest of the logged policy, and the digest of each registered
// contract.
func TestStateReportsRevisionsAndDigests(t *testing.T) {
	w := rehearsal.New()
	text, digest, revision := w.State.Policy()
	if text != rehearsal.Policy || digest != events.DigestBytes([]byte(text)) || revision != 1 {
		t.Errorf("policy revision %d, digest %s", revision, digest)
	}
	mustSucceed(t, w.Do(aggregate.ChangePolicy{Text: rehearsal.DenyAll}))
	if _, digest, revision := w.State.Policy(); revision != 2 || digest != events.DigestBytes([]byte(rehearsal.DenyAll)) {
		t.Errorf("policy revision %d, digest %s", revision, digest)
	}
	if n := len(w.State.Users()); n != len(rehearsal.Users()) {
		t.Errorf("%d users", n)
	}
	for _, o := range w.State.Operations() {
		if o.Contract.Digest != rehearsal.Contract(o.Contract.Text).Digest {
			t.Errorf("the digest of operation %s does not match its text", o.Contract.Name)
		}
	}
}

// Secrets are removed from every field in which a service could echo them.
func TestSecretsAreScrubbed(t *testing.T) {
	r := aggregate.Result{ProviderRef: "id-s3cret", Evidence: events.Evidence{Detail: "sent s3cret", Named: events.Raw(`{"token":"s3cret","q":"a\"b"}`)}}
	got := r.Scrubbed([]string{"s3cret", `a"b`, ""})
	for _, text := range []string{got.ProviderRef, got.Evidence.Detail, string(got.Evidence.Named)} {
		if strings.Contains(text, "s3cret") || strings.Contains(text, `a\"b`) {
			t.Errorf("a secret is left in %s", text)
		}
	}
	if _, err := events.Canonicalize(got.Evidence.Named); err != nil {
		t.Error(err)
	}
	if broken := r.Scrubbed([]string{`"q"`}); strings.Contains(string(broken.Evidence.Named), "a\\\"b") && !strings.Contains(string(broken.Evidence.Named), `"q"`) {
		t.Errorf("a partially scrubbed document was kept: %s", broken.Evidence.Named)
	}
}

// prepareNote returns a command that prepares a "note" effect whose payload has an unexposed text
// field of the given size in bytes.
func prepareNote(causal string, size int) aggregate.Prepare {
	return rehearsal.Prepare(rehearsal.Producer, "note", `{"text":"`+strings.Repeat("x", size)+`"}`, "run", events.CausalID(causal))
}

// reloadWithModifiedRecords returns a new [rehearsal.World] whose state is loaded from w's records.
// Each record is passed through the `change` callback, which can modify it before loading it.
func reloadWithModifiedRecords(t *testing.T, w *rehearsal.World, change func(aggregate.Key, []byte, func(aggregate.Key, []byte))) *rehearsal.World {
	t.Helper()
	s := aggregate.New()
	w.State.EachRecord(func(k aggregate.Key, b []byte) {
		change(k, b, func(k aggregate.Key, b []byte) {
			if err := s.Load(k, b); err != nil {
				t.Fatal(err)
			}
		})
	})
	return &rehearsal.World{State: s, At: w.At, Life: w.Life}
}

// A record, including its envelope, may be exactly as large as the limit but no larger
// (specification section 14).
func TestRecordSizeLimitIsExact(t *testing.T) {
	w := rehearsal.New()
	w.At++ // so that every timestamp has the same number of digits
	small := mustSucceed(t, w.Do(prepareNote("1", 0))).Encoded[0]
	fits := int(rehearsal.Limits.RecordBytes) - len(small)
	if n := len(mustSucceed(t, w.Do(prepareNote("2", fits))).Encoded[0]); n != 64<<10 {
		t.Fatalf("a record of %d bytes", n)
	}
	wantRefusal(t, w.Do(prepareNote("3", fits+1)), wire.RecordTooLarge)
}

// The record count may reach the limit of 10,000 but not exceed it.
func TestRecordCountLimitIsExact(t *testing.T) {
	w := rehearsal.New()
	id := mustSucceed(t, w.Do(prepareNote("1", 0))).EffectID
	w = reloadWithModifiedRecords(t, w, func(k aggregate.Key, b []byte, load func(aggregate.Key, []byte)) {
		load(k, b)
		if k.Kind == aggregate.KindTotal {
			load(aggregate.Key{Kind: k.Kind, ID: "main\x00other\x00note"}, []byte(`{"tenant":"main","principal":"other","operation":"note","prepared":9998,"bytes":0}`))
		}
		if k.Kind != aggregate.KindEffect {
			return
		}
		// The copies belong to another principal, so they do not use up the producer's quota.
		for n := range 9998 {
			other := ulid.MustNew(uint64(n), nil).String()
			copied := bytes.ReplaceAll(b, []byte(id), []byte(other))
			copied = bytes.Replace(copied, []byte(`"causal_id":"1"`), fmt.Appendf(nil, `"causal_id":"of-%d"`, n), 1)
			load(aggregate.Key{Kind: k.Kind, ID: other}, bytes.ReplaceAll(copied, []byte(`"principal":"producer"`), []byte(`"principal":"other"`)))
		}
	})
	mustSucceed(t, w.Do(prepareNote("10000", 0)))
	if n := w.State.EffectCount(); n != 10_000 {
		t.Fatalf("%d records", n)
	}
	wantRefusal(t, w.Do(prepareNote("10001", 0)), wire.CapacityExhausted)
	if d := mustSucceed(t, w.Do(prepareNote("10000", 0))); !d.Repeat {
		t.Error("the repeated request was not treated as a repeat")
	}
}

// A change to the ledger's limits must be based on the current revision. Opening the ledger with
// different limits does not change them.
func TestLimitsChangeRequiresCurrentRevision(t *testing.T) {
	w := rehearsal.New()
	more := rehearsal.Limits
	more.EffectRecords++
	opens := func(l events.Limits) aggregate.OpenLedger {
		c := w.Takeover().(aggregate.OpenLedger)
		c.Limits = l
		return c
	}
	mustSucceed(t, w.Do(opens(more)))
	if h := w.State.Head(); h.Limits != rehearsal.Limits || h.LimitsRevision != 1 {
		t.Errorf("a takeover changed the limits: %+v", h.Limits)
	}
	mustSucceed(t, w.Do(aggregate.ChangeLimits{Limits: more, Replaces: 1}))
	wantRefusal(t, w.Do(aggregate.ChangeLimits{Limits: rehearsal.Limits, Replaces: 1}), wire.IllegalTransition)
	if h := w.State.Head(); h.Limits != more || h.LimitsRevision != 2 {
		t.Errorf("revision %d: %+v", h.LimitsRevision, h.Limits)
	}
}
