package audit_test

import (
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// newControlsStory builds a log that includes approvals by multiple approvers, manual pauses and an
// automatic pause. The log is valid as it is, and tests edit its pauses and user list changes to
// create violations.
func newControlsStory() *sampleLog {
	s := &sampleLog{World: rehearsal.New().AddControls()}
	do := func(c aggregate.Command) events.EffectID {
		d := s.Do(c)
		if d.Refusal != nil {
			panic(d.Refusal)
		}
		return d.EffectID
	}
	p, op := rehearsal.Producer, rehearsal.Operator
	pause := func(o events.OperationName) {
		do(aggregate.Pause{Caller: op, Scope: wire.PauseScope{Operation: o}, Reason: "outage"})
	}
	resume := func(o events.OperationName) { do(aggregate.Resume{Caller: op, Scope: wire.PauseScope{Operation: o}}) }
	addGroup := func(name string) {
		users := rehearsal.Committee()
		users[2].Groups = append(users[2].Groups, name)
		do(aggregate.ChangeAccess{Users: append(rehearsal.Users(), users...)})
	}

	s.wired = do(rehearsal.Prepare(p, "wire", chargePayload, "run", "wired"))
	do(s.Approve(rehearsal.Ann, s.wired))
	addGroup("before-permit")
	do(s.Approve(rehearsal.Ben, s.wired))
	addGroup("before-admission")
	do(s.Admit(p, s.wired))
	addGroup("before-claim")
	pause("note")
	do(s.Claim(s.wired))
	s.lost = do(rehearsal.Submit(p, "charge", chargePayload, "run", "lost"))
	do(s.Claim(s.lost))
	do(s.Report(s.lost, events.OutcomeUnknown, nil))
	resume("note")
	pause("wire")
	do(s.Start(op, s.lost, events.MethodResubmitSameKey))
	s.open = do(rehearsal.Submit(p, "charge", chargePayload, "run", "open"))
	do(s.Claim(s.open))
	do(s.Report(s.open, events.OutcomeUnknown, nil))
	return s
}

func firstEventPosition[T events.Data](d *tamperedLog, id events.EffectID) events.Position {
	return position(findEvent[T](d, id, 0))
}

// setPauseScope changes the scope of the n-th pause.
func setPauseScope(d *tamperedLog, n int, o events.OperationName, task events.TaskID, p events.Principal) {
	editNthEvent(d, "", n, func(ev *event, x *events.Paused) { ev.Operation, ev.TaskID, x.Principal = o, task, p })
}

// removeAnnFromFinance removes Ann from the group "finance" in the n-th user list.
func removeAnnFromFinance(d *tamperedLog, n int) {
	editNthEvent(d, "", n, func(_ *event, x *events.AccessChanged) {
		x.Users = append([]events.User(nil), x.Users...)
		x.Users[0].Groups = nil
	})
}

func TestAuditDetectsPauseAndQuorumViolations(t *testing.T) {
	s := newControlsStory()
	if r := runAudit(s.Entries); r.First != nil {
		t.Fatalf("first finding = %+v, want none", *r.First)
	}
	claimUnder := func(o events.OperationName, task events.TaskID, p events.Principal) func(*tamperedLog) events.Position {
		return func(d *tamperedLog) events.Position {
			setPauseScope(d, 0, o, task, p)
			return firstEventPosition[events.Dispatched](d, d.wired)
		}
	}
	for _, c := range []tamperCase{
		{"a claim in a paused tenant", audit.PauseIgnored, claimUnder("", "", "")},
		{"a claim of a paused operation", audit.PauseIgnored, claimUnder("wire", "", "")},
		{"a claim in a paused task", audit.PauseIgnored, claimUnder("", "t", "")},
		{"a claim of a paused principal", audit.PauseIgnored, claimUnder("", "", "producer")},
		{"a new effect during a pause", audit.PauseIgnored, func(d *tamperedLog) events.Position {
			setPauseScope(d, 0, "charge", "", "")
			return firstEventPosition[events.Prepared](d, d.lost)
		}},
		{"a resubmission during a pause", audit.PauseIgnored, func(d *tamperedLog) events.Position {
			setPauseScope(d, 1, "charge", "", "")
			return firstEventPosition[events.ReconcileStarted](d, d.lost)
		}},
		{"the automatic pause is missing", audit.PauseIgnored, func(d *tamperedLog) events.Position {
			last := &d.log[len(d.log)-1]
			last.Events = last.Events[:1]
			return firstEventPosition[events.Unknown](d, d.open)
		}},
		{"an automatic pause without unknown outcomes", audit.ReasonUnfounded, func(d *tamperedLog) events.Position {
			return editEvent(d, "", func(ev *event, x *events.Paused) { ev.Actor, x.AfterUnknown = events.SystemActor, 2 })
		}},
		{"a producer resumes", audit.Unauthorized, func(d *tamperedLog) events.Position {
			return editEvent(d, "", func(ev *event, _ *events.Resumed) { ev.Actor = rehearsal.Producer.Actor() })
		}},
		{"the first approval is missing", audit.TooFewApprovers, func(d *tamperedLog) events.Position { return dropEvent[events.Approved](d, d.wired) }},
		{"one approver signs both approvals", audit.TooFewApprovers, func(d *tamperedLog) events.Position {
			i, j := findEvent[events.Approved](d, d.wired, 0)
			first := d.log[i].Events[j].Data.(events.Approved)
			return editEvent(d, d.wired, func(ev *event, x *events.Permitted) {
				p := &x.Permit
				ev.Actor, p.Statement, p.Signature, p.PublicKey = rehearsal.Ann.Actor(), first.Statement, first.Signature, first.PublicKey
				p.Authorization.Approver, p.Authorization.StatementSHA256 = ev.Actor, events.DigestBytes([]byte(p.Statement))
			})
		}},
		{"an approver left the group before the permit", audit.TooFewApprovers, func(d *tamperedLog) events.Position {
			removeAnnFromFinance(d, 2)
			return firstEventPosition[events.Permitted](d, d.wired)
		}},
		{"an approver left the group before the admission", audit.TooFewApprovers, func(d *tamperedLog) events.Position {
			removeAnnFromFinance(d, 3)
			return firstEventPosition[events.Admitted](d, d.wired)
		}},
		{"an approver left the group before the claim", audit.TooFewApprovers, func(d *tamperedLog) events.Position {
			removeAnnFromFinance(d, 4)
			return firstEventPosition[events.Dispatched](d, d.wired)
		}},
		{"the first approver is in no group", audit.Unauthorized, func(d *tamperedLog) events.Position {
			removeAnnFromFinance(d, 1)
			return firstEventPosition[events.Approved](d, d.wired)
		}},
		{"the first approval is forged", audit.SignatureInvalid, forgeApproval},
	} {
		t.Run(c.name, func(t *testing.T) {
			d := newTamperedLogFromStory(s)
			want := c.do(d)
			wantFinding(t, runAudit(d.rebuildHashChain()).First, c.code, want)
		})
	}
}

// forgeApproval replaces the first approval's signature with the last approval's signature.
func forgeApproval(d *tamperedLog) events.Position {
	return editEvent(d, d.wired, func(_ *event, x *events.Approved) { x.Signature = d.State.Effect(d.wired).Permit.Signature })
}

func TestPassportChecksEveryApproval(t *testing.T) {
	s := newControlsStory()
	check := func(log []events.Stored) *audit.Finding {
		x := newPassportIssuer(t, log)
		return audit.Passport(x.buildPassport(s.wired, false), x.key.Verifier).First
	}
	if f := check(s.Entries); f != nil {
		t.Fatalf("finding = %+v, want none", *f)
	}
	d := newTamperedLogFromStory(s)
	at := forgeApproval(d)
	wantFinding(t, check(d.rebuildHashChain()), audit.SignatureInvalid, at)
	d = newTamperedLogFromStory(s)
	at = dropEvent[events.Approved](d, d.wired)
	wantFinding(t, check(d.rebuildHashChain()), audit.TooFewApprovers, at)
}

// If a policy was recorded in log format 2, its annotations are ignored. This remains true after
// the log is upgraded, until a policy with valid annotations is recorded again.
func TestFormat2PolicyAnnotationsAreIgnoredAfterUpgrade(t *testing.T) {
	for _, annotated := range []string{rehearsal.Quorums(2), `@approvals("see wiki") permit(principal, action == Action::"preview", resource);`} {
		d := newTamperedLogFromStory(&sampleLog{World: rehearsal.Recorded("format2/start")})
		text := rehearsal.Policy + annotated
		editEvent(d, "", func(_ *event, x *events.PolicyChanged) {
			x.Policy, x.PolicySHA256 = text, events.DigestBytes([]byte(text))
		})
		w := d.World
		w.State, w.Entries = aggregate.New(), nil
		for _, sealed := range d.rebuildHashChain() {
			e, err := events.Open(sealed.Body)
			if err != nil {
				t.Fatal(err)
			}
			w.State.Apply(&e)
			w.Entries = append(w.Entries, e)
		}
		isSentWithOneSignature := func(step events.CausalID) bool {
			id := w.Do(rehearsal.Submit(rehearsal.Producer, "wire", chargePayload, "run", step)).EffectID
			w.Do(w.Approve(rehearsal.Approver, id))
			return w.Do(w.Claim(id)).Claimed
		}
		w.Upgrade()
		if !isSentWithOneSignature("after") || !w.State.IgnoresQuorums() {
			t.Fatal("the upgrade enforced the annotations, want them ignored")
		}
		w.Do(aggregate.ChangePolicy{Text: text})
		if enforced, want := !isSentWithOneSignature("again"), annotated == rehearsal.Quorums(2); enforced != want {
			t.Fatalf("enforced after the policy was recorded again = %t, want %t for %s", enforced, want, annotated)
		}
		if !w.Do(aggregate.ChangePolicy{Text: text}).Repeat {
			t.Fatal("the same policy was recorded a third time, want a repeat")
		}
		if r := runAudit(w.Entries); r.First != nil {
			t.Fatal(*r.First)
		}
	}
}
