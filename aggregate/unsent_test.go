package aggregate_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// denyByMistake decides a command under a policy that denies it, and is then taken back.
func (w *billFixture) denyByMistake(c aggregate.Command) events.EffectID {
	w.t.Helper()
	w.mustDo(aggregate.ChangePolicy{Text: rehearsal.BillPolicy + `forbid(principal in Role::"producer", action, resource);`})
	d := w.Do(c)
	wantRefusal(w.t, d, wire.PolicyDenied)
	w.mustDo(aggregate.ChangePolicy{Text: rehearsal.BillPolicy})
	return d.EffectID
}

func invoiceUnderAnotherName(amount int) aggregate.Prepare {
	return invoiceRequest(amount, "", func(r *wire.PrepareRequest) { r.SealedContext = rehearsal.Sealed("run", "other") })
}

// Invariant A33.
func TestStepWithABusinessKeySurvivesThePolicy(t *testing.T) {
	for name, next := range map[string]func(events.EffectID) aggregate.Command{
		"replaced": func(id events.EffectID) aggregate.Command { return noRevert(invoiceRequest(9, id)) },
		"reissued": func(id events.EffectID) aggregate.Command { return reissue(id) },
	} {
		t.Run(name, func(t *testing.T) {
			w := newInvoiceFixture(t, billRefusesDuplicates)
			denied := w.denyByMistake(invoiceRequest(9, ""))
			if v := w.view(denied); v.Advice != wire.AdviceStop || !v.Replaceable || v.Verdict.Attention != "" {
				t.Errorf("view = %+v, want the advice stop, replaceable, and no attention", v)
			}
			w.wantUnchanged(withRetry(invoiceRequest(9, "")), wire.PolicyDenied, "")
			w.denyByMistake(next(denied))
			w.wantCharged(w.end(w.mustDo(next(denied)), events.OutcomeSucceeded, 9), 9)
			checkAuditAndDigest(t, w.World)
		})
	}
}

// Invariant A33.
func TestDeniedStepIsReissuedOnlyIfItIsStillWanted(t *testing.T) {
	type id = events.EffectID
	for obstacle, then := range map[string]func(*billFixture, id){
		"corrected it":    func(w *billFixture, e id) { w.denyByMistake(invoiceRequest(6, e)) },
		"withdrawn":       func(w *billFixture, e id) { w.Do(aggregate.Withdraw{Caller: rehearsal.Producer, EffectID: e}) },
		"revoked":         func(w *billFixture, e id) { w.mustDo(revocation(e)) },
		"of another step": func(w *billFixture, _ id) { w.denyByMistake(invoiceUnderAnotherName(6)) },
		"no business key": func(w *billFixture, _ id) { w.mustDo(aggregate.RegisterOperation{Contract: rehearsal.Bill(8)}) },
		"may have performed": func(w *billFixture, e id) {
			w.end(w.mustDo(invoiceUnderAnotherName(9)), events.OutcomeSucceeded, 9)
			w.Tick(rehearsal.BillWithin + time.Minute)
			w.wantUnchanged(invoiceRequest(9, e), wire.PolicyDenied, "")
		},
	} {
		t.Run(obstacle, func(t *testing.T) {
			w := newInvoiceFixture(t, billRefusesDuplicates)
			denied := w.denyByMistake(invoiceRequest(9, ""))
			then(w, denied)
			w.wantNotReissued(denied, obstacle)
			if got := w.view(denied).Advice; got != wire.AdviceStop {
				t.Errorf("advice = %s, want stop", got)
			}
			checkAuditAndDigest(t, w.World)
		})
	}
}

func TestDeniedRequestDoesNotBlockAnAcceptedOne(t *testing.T) {
	w := newInvoiceFixture(t, billRefusesDuplicates)
	declined := w.declineInvoice()
	denied := w.denyByMistake(invoiceUnderAnotherName(9))
	again := w.mustDo(reissue(declined))
	w.wantNotReissued(denied, "may have performed")
	v := w.view(denied)
	w.State.ExplainClosed(rehearsal.Operator, w.State.Effect(denied), v, w.At)
	if got := v.Verdict.Instead; !strings.Contains(got, string(again)) || strings.Contains(got, "new step") {
		t.Errorf("instead = %q, want effect %s, and no new step", got, again)
	}
}

func TestOnlyTheProducerContinuesADenialOfLogFormat7(t *testing.T) {
	w := newBillFixtureInFormat(t, 7)
	w.govern(billRefusesDuplicates)
	w.mustDo(aggregate.ChangePolicy{Text: rehearsal.BillPolicy + `forbid(principal in Role::"producer", action, resource);`})
	denied := w.Do(invoiceRequest(9, "")).EffectID
	w.mustDo(aggregate.ChangePolicy{Text: rehearsal.BillPolicy})
	w.Upgrade()
	w.wantNotReissued(denied, "only its producer")
	w.mustDo(invoiceRequest(6, denied))
	checkAuditAndDigest(t, w.World)
}

func editUser(who aggregate.Caller, change func(*controlsFixture, *events.User)) func(*controlsFixture) {
	return func(w *controlsFixture) {
		users := append(rehearsal.Users(), rehearsal.Committee()...)
		i := slices.IndexFunc(users, func(u events.User) bool { return u.Tenant == who.Tenant && u.Principal == who.Principal })
		if change == nil {
			users = slices.Delete(users, i, i+1)
		} else {
			change(w, &users[i])
		}
		w.runAndExpect("", aggregate.ChangeAccess{Users: users})
	}
}

// An effect that loses its authorization after it was accepted names the cause, whether or not it
// had been admitted.
func TestLateDenialNamesItsCause(t *testing.T) {
	ann, ben := rehearsal.Ann, rehearsal.Ben
	expire := func(w *controlsFixture, u *events.User) { u.ExpiresAt = w.At }
	replaceKey := func(_ *controlsFixture, u *events.User) {
		u.PublicKey, _ = rehearsal.Key(aggregate.Caller{Principal: "new"}).PublicKey()
	}
	setPolicy := func(text string) func(*controlsFixture) {
		return func(w *controlsFixture) { w.runAndExpect("", aggregate.ChangePolicy{Text: text}) }
	}
	for want, change := range map[string]func(*controlsFixture){
		"its approver main/ann was removed":                  editUser(ann, nil),
		"its approver main/ben was removed":                  editUser(ben, nil),
		"its approver main/ann has expired":                  editUser(ann, expire),
		"its approver main/ben no longer has the key":        editUser(ben, replaceKey),
		"its approver main/ann is no longer in a group":      editUser(ann, func(_ *controlsFixture, u *events.User) { u.Groups = nil }),
		"its approver main/ben no longer has the approver":   editUser(ben, func(_ *controlsFixture, u *events.User) { u.Role, u.Groups = events.RoleAuditor, nil }),
		"approvals of main/ann and main/ben no longer meet":  setPolicy(rehearsal.Policy + rehearsal.Quorums(3)),
		string(rehearsal.Producer.Actor()) + " was removed":  editUser(rehearsal.Producer, nil),
		string(rehearsal.Producer.Actor()) + " has expired":  editUser(rehearsal.Producer, expire),
		string(rehearsal.Producer.Actor()) + " was replaced": editUser(rehearsal.Producer, replaceKey),
		"policy revision 3 no longer permits the effect":     setPolicy(rehearsal.DenyAll),
		"the books are closed":                               setPolicy(rehearsal.Policy + `@reason("the books are closed") forbid(principal in Role::"producer", action, resource);`),
	} {
		t.Run(want, func(t *testing.T) {
			w := newControlsFixture(t)
			admitted := w.submit("wire", "a")
			permitted := w.runAndExpect("", rehearsal.Prepare(rehearsal.Producer, "wire", `{"account":"a","amount":1}`, "run", "held")).EffectID
			for _, id := range []events.EffectID{admitted, permitted} {
				w.runAndExpect("", w.Approve(ann, id))
				w.runAndExpect("", w.Approve(ben, id))
			}
			change(w)
			w.runAndExpect("", aggregate.Sweep{Limit: 10, Recheck: true})
			for _, id := range []events.EffectID{admitted, permitted} {
				v := w.view(id)
				if v.Reason != events.ReasonPolicyDenied || v.Refusal == nil || !strings.Contains(v.Refusal.Reason, want) {
					t.Errorf("%s effect ended as %s with %+v, want policy_denied with %q", v.State, v.Reason, v.Refusal, want)
				}
			}
			a := audit.New()
			for _, e := range w.Entries {
				a.Entry(e)
			}
			if f := a.Report().First; f != nil {
				t.Errorf("the audit found %+v, want nothing", *f)
			}
		})
	}
}

func TestNewApprovalRuleIsNamed(t *testing.T) {
	for format, want := range map[int]string{4: "", events.NewestLogFormat: "policy revision 2 requires an approval, which the effect does not have"} {
		w := &controlsFixture{T: t, World: rehearsal.Reenact(t, format)}
		id := w.submit("charge", "a")
		w.runAndExpect("", aggregate.ChangePolicy{Text: rehearsal.ApproveAll})
		w.Do(w.Claim(id))
		if v := w.view(id); v.Reason != events.ReasonPolicyDenied || v.Detail != want {
			t.Errorf("format %d: effect ended as %s with the detail %q, want policy_denied with %q", format, v.Reason, v.Detail, want)
		}
	}
}

func TestPermitThatExpiresWithItsApproverNamesThem(t *testing.T) {
	w := newControlsFixture(t)
	editUser(rehearsal.Ben, func(w *controlsFixture, u *events.User) { u.ExpiresAt = w.At.Add(time.Minute) })(w)
	id := w.submit("wire", "a")
	w.runAndExpect("", w.Approve(rehearsal.Ann, id))
	w.runAndExpect("", w.Approve(rehearsal.Ben, id))
	w.Tick(time.Minute)
	w.runAndExpect("", aggregate.Sweep{Limit: 10})
	if v, want := w.view(id), "its approver main/ben has expired"; v.Reason != events.ReasonExpired || !strings.HasSuffix(v.Evidence.Detail, want) {
		t.Errorf("effect ended as %s with %+v, want expired with %q", v.Reason, v.Evidence, want)
	}
}
