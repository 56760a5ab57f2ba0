package aggregate_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/santhosh-tekuri/jsonschema/v6"
	"pgregory.net/rapid"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// loadReleasedSchemas returns the event schemas printed by the release that introduced the given
// log format.
func loadReleasedSchemas(t *testing.T, format int) map[events.Type]*jsonschema.Schema {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("testdata", fmt.Sprintf("format%d.schemas.json", format)))
	if err != nil {
		t.Fatal(err)
	}
	read, err := jsonschema.UnmarshalJSON(bytes.NewReader(text))
	if err != nil {
		t.Fatal(err)
	}
	out, c := map[events.Type]*jsonschema.Schema{}, jsonschema.NewCompiler()
	for name, schema := range read.(map[string]any) {
		if err := c.AddResource(name, schema); err != nil {
			t.Fatal(err)
		}
		if out[events.Type(name[len("event."):])], err = c.Compile(name); err != nil {
			t.Fatal(err)
		}
	}
	return out
}

// TestFormat8StaysReadable checks that a log in format 8 uses only the events and fields that
// version 0.8.0 understands.
func TestFormat8StaysReadable(t *testing.T) {
	checkFormatStaysReadable(t, 8, events.TypeLedgerRecovered, events.TypeKeyChanged, events.TypeArchived,
		events.TypeAccountPinned, events.TypeConfigApplied, events.TypeMarkForgotten, events.TypeRetained, events.TypeClockConfirmed,
		events.TypeCallEnded, events.TypeStepReopened, events.TypeNodeStopped, events.TypePayloadShredded)
}

// checkFormatStaysReadable validates random logs in the given format against that format's released
// schemas. The logs must cover every event type except those in `absent`, which no random command
// produces.
func checkFormatStaysReadable(t *testing.T, format int, absent ...events.Type) {
	known, seen := loadReleasedSchemas(t, format), map[events.Type]bool{}
	all := len(known) - len(absent)
	want := tiertest.Pick(all-6, all, all) // the rarest event types need hundreds of runs to appear
	walk := func(t interface{ Fatalf(string, ...any) }, pick func(int) int) {
		w := rehearsal.Walker{World: rehearsal.Recorded(fmt.Sprintf("format%d/start", format))}
		w.Pick = pick
		w.Calm = w.Pick(4) > 0
		w.Controls = w.Pick(2) == 0
		if w.Controls {
			w.AddControls()
		}
		for range 20 + w.Pick(250) {
			w.Step()
		}
		for _, entry := range w.Entries {
			if entry.V != format {
				t.Fatalf("entry %d has format %d", entry.Seq, entry.V)
			}
			for i := range entry.Events {
				ev := &entry.Events[i]
				seen[ev.Type] = true
				if known[ev.Type] == nil {
					t.Fatalf("format %d has no event %s", format, ev.Type)
				}
				body, err := jsonschema.UnmarshalJSON(bytes.NewReader(events.CanonicalOf(ev)))
				if err == nil {
					err = known[ev.Type].Validate(body)
				}
				if err != nil {
					t.Fatalf("%s: %v\n%s", ev.Type, err, events.CanonicalOf(ev))
				}
			}
		}
	}
	rapid.Check(t, func(t *rapid.T) { walk(t, newUniformPicker(t)) })
	// A small number of random walks may miss the rare event types, so run more until enough types
	// have been seen.
	for seed := uint64(1); len(seen) < want && seed < 1000; seed++ {
		random := rand.New(rand.NewPCG(seed, seed))
		walk(t, random.IntN)
	}
	if len(seen) < want {
		maps.DeleteFunc(known, func(name events.Type, _ *jsonschema.Schema) bool { return seen[name] || slices.Contains(absent, name) })
		t.Errorf("%d event types occurred, want %d; missing: %v", len(seen), want, slices.Sorted(maps.Keys(known)))
	}
}

// newestReleasedFormat is the log format of the newest release.
const newestReleasedFormat = 8

// A pinnedWalk is a fixed sequence of random commands.
type pinnedWalk struct {
	name                 string
	steps                int // multiplied by the format number
	isCalm, hasControls  bool
	hasExtras, isUpgrade bool // an upgrade walk begins in the previous format
}

var pinnedWalks = []pinnedWalk{
	{name: "rough", steps: 50},
	{name: "calm", steps: 70, isCalm: true},
	{name: "controls", steps: 40, isCalm: true, hasControls: true},
	{name: "extras", steps: 70, isCalm: true, hasExtras: true},
	{name: "upgraded", steps: 20, isCalm: true, hasExtras: true, isUpgrade: true},
}

// In a released log format that this version still writes, the same commands always lead to the same entries. The
// nodes of a cluster run different versions during an upgrade, and must agree on them.
//
// If this test fails, restrict the changed rule to the unreleased format. The same applies to a new
// move of [rehearsal.Walker], which must test the format before it calls Pick.
func TestReleasedFormatKeepsItsDecisions(t *testing.T) {
	const format = newestReleasedFormat
	check := func(name string, got []events.Stored) {
		t.Helper()
		file := fmt.Sprintf("rehearsal/logs/format%d/%s.jsonl.zst", format, name)
		if *record {
			recordIfMissing(t, file, rehearsal.EncodeLog(got))
			return
		}
		want := rehearsal.Recorded(fmt.Sprintf("format%d/%s", format, name)).Entries
		for i := range min(len(got), len(want)) {
			if got[i].SHA256 != want[i].SHA256 {
				t.Errorf("entry %d differs from %s:\n%s\nwant\n%s", i+1, file, got[i].Body, want[i].Body)
				return
			}
		}
		if len(got) != len(want) {
			t.Errorf("%d entries, want the %d of %s", len(got), len(want), file)
		}
	}
	check("start", rehearsal.NewIn(format).Entries)
	for i, walk := range pinnedWalks {
		check(walk.name, walk.run(format, uint64(i)))
	}
}

// loadReleasedEventTypes returns a format's event schemas by name, without compiling them.
func loadReleasedEventTypes(t *testing.T, format int) (schemas map[string]json.RawMessage) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("testdata", fmt.Sprintf("format%d.schemas.json", format)))
	if err == nil {
		err = json.Unmarshal(text, &schemas)
	}
	if err != nil {
		t.Fatal(err)
	}
	return schemas
}

// run performs the walk in a format that this version writes, and returns its log.
func (p pinnedWalk) run(format int, seed uint64) []events.Stored {
	w := &rehearsal.Walker{World: rehearsal.NewIn(format), Calm: p.isCalm, Controls: p.hasControls, Pick: rand.New(rand.NewPCG(uint64(format), seed)).IntN}
	switch {
	case p.isUpgrade:
		earlier := rehearsal.Recorded(fmt.Sprintf("format%d/extras", format-1)).Entries
		w.World = rehearsal.Resume(earlier[:len(earlier)/3])
		if format == events.NewestLogFormat {
			w.Upgrade()
		} else {
			w.TakeOverWith(rehearsal.Recorded(fmt.Sprintf("format%d/upgraded", format)).Entries[len(w.Entries)])
		}
		registerExtraOperations(w.World)
	case p.hasExtras:
		w.Do(w.OpenTask(rehearsal.Operator, "extras", "", events.Amounts{"usd_cents": 1_000_000}, rehearsal.Producer))
		registerExtraOperations(w.World)
	case p.hasControls:
		w.AddControls()
	}
	for range p.steps * format { // later formats have more rules
		if p.hasExtras && w.Pick(2) == 0 {
			doExtraCommand(w)
		} else {
			w.Step()
		}
	}
	if p.hasExtras {
		doRareCommands(w.World)
	}
	expireAndCollect(w.World)
	return w.Entries
}

// doRareCommands produces the events that a short walk may miss. It must come last, because
// [rehearsal.Walker] cannot retry a protected payload.
func doRareCommands(w *rehearsal.World) {
	w.Do(aggregate.ChangePolicy{Text: rehearsal.Policy + extraPolicies})
	letter := submitExtra("letter", `{"to":"bob","text":"x"}`, "rare", "letter")
	letter.Sealing = rehearsal.Sealing(&letter.Request)
	letter.Sealing.Stored = true
	letterID := w.Do(letter).EffectID

	send := func(step events.CausalID) events.EffectID {
		id := w.Do(submitExtra("charge", `{"account":"a","amount":1}`, "rare", step)).EffectID
		w.Do(w.Claim(id))
		return id
	}
	accept := func(id events.EffectID) {
		report := w.Report(id, events.OutcomeSucceeded, nil)
		report.Result.Means = events.MeansAccepted
		w.Do(report)
	}
	accept(send("job"))
	unknown, late := send("unknown"), send("late")
	w.Tick(2*time.Second + aggregate.Grace)
	w.Do(aggregate.Sweep{Limit: 500})
	w.Do(aggregate.Acknowledge{Caller: rehearsal.Operator, EffectID: unknown, Reason: "accepted"})
	w.Do(w.Settle(rehearsal.Operator, late, events.OutcomeSucceeded))
	accept(late)
	spooled := w.Report(unknown, events.OutcomeUnknown, nil)
	spooled.AuditIncomplete = true
	w.Do(spooled)
	w.AddControls()
	w.Do(w.Approve(rehearsal.Ann, w.Do(submitExtra("wire", `{"account":"a","amount":1}`, "rare", "approved")).EffectID))
	w.Do(aggregate.ChangePolicy{Text: rehearsal.Policy + extraPolicies})

	w.Do(rehearsal.Amend(rehearsal.Operator, wire.TaskAmendRequest{TaskID: "extras", ExpiresAt: w.At.Add(100 * time.Hour).String()}))
	w.Do(aggregate.CancelRun{Caller: rehearsal.Producer, RunID: "rare", Reason: "stop"})
	w.Do(aggregate.CloseTask{Caller: rehearsal.Operator, TaskID: "t", Reason: "enough"})
	w.Do(aggregate.RecordShred{Caller: rehearsal.Operator, Effects: []events.EffectID{letterID}})
	doRareCall(w)
	w.Do(aggregate.RecordStop{Dispatcher: events.Dispatcher{Node: rehearsal.Node, Incarnation: w.State.Head().Writer().Incarnation}})
}

// doRareCall reports the end of a call after its deadline, and frees its key after a gap in the history.
func doRareCall(w *rehearsal.World) {
	id := beginPinnedCall(w, 1, "rare", "secret")
	w.Tick(time.Hour)
	w.Do(aggregate.Sweep{Limit: 500})
	w.Do(aggregate.FinishCall{Caller: rehearsal.Producer, EffectID: id, Nonce: "secret", Ending: events.EndingComplete,
		Result: aggregate.Result{Outcome: events.OutcomeUnknown}})
	w.Do(w.Settle(rehearsal.Operator, id, events.OutcomeNoEffect))
	w.Do(aggregate.ConfirmPlace{Place: events.PlaceConfirmed{Node: rehearsal.Node, Place: "elsewhere", Allowed: []events.OperationName{"call"}},
		HistoryMissing: true, Since: w.At})
	w.Do(aggregate.RetryByOperator{Caller: rehearsal.Operator, EffectID: id, Replace: true})
}

// expireAndCollect lets every effect expire, and collects those that have ended.
func expireAndCollect(w *rehearsal.World) {
	for _, c := range []aggregate.Command{aggregate.Sweep{Limit: 50}, aggregate.Collect{Limit: 50}} {
		w.Tick(36 * time.Hour)
		for range 10 {
			w.Do(c)
		}
	}
}

const extraPolicies = `
permit(principal in Role::"producer", action == Action::"commit", resource)
when { [Operation::"payout", Operation::"call", Operation::"refund", Operation::"letter"].contains(resource) };
`

// registerExtraOperations registers the operations of doExtraCommand.
func registerExtraOperations(w *rehearsal.World) {
	payout := strings.Replace(rehearsal.RetryingCharge().Text, "name: charge\nversion: 3\n", "name: payout\n", 1) + `secrets: [HOOK]
webhook:
  verify: {scheme: stripe, secret: HOOK}
  provider_ref: request.json.id
  rules: [{when: request.json.paid, outcome: succeeded}, {when: request.json.bounced, outcome: failed, final: true}]
`
	for _, text := range []string{
		rehearsal.Letter().Text,
		rehearsal.Refund().Text,
		payout + "version: 1\n",
		payout + "version: 2\nhold_after: 1\n",
		payout + "version: 3\nhold_after: 2\nkeep_trying: true\n",
		"name: call\nversion: 1\nadapter: {kind: caller}\ntimeout: 2s\nexposes: [amount]\ncost: {usd_cents: payload.amount}\n",
	} {
		w.Do(aggregate.RegisterOperation{Contract: rehearsal.Contract(text)})
	}
}

// doExtraCommand executes random commands of the kinds that [rehearsal.Walker] issues rarely or never.
func doExtraCommand(w *rehearsal.Walker) {
	if text, _, _ := w.State.Policy(); !strings.Contains(text, extraPolicies) {
		w.Do(aggregate.ChangePolicy{Text: text + extraPolicies})
	}
	step := events.CausalID(fmt.Sprint("extra-", len(w.Entries)))
	switch n := w.Pick(14); {
	case n < 3:
		doPayout(w, step)
	case n < 5:
		doCall(w)
	case n == 5:
		charge := w.Do(submitExtra("charge", `{"account":"a","amount":5}`, "extras", step)).EffectID
		w.Do(w.Claim(charge))
		w.Do(w.Report(charge, pickOne(w, events.OutcomeSucceeded, events.OutcomeSucceeded, events.OutcomeFailed), nil))
		w.Do(rehearsal.SubmitRefund(charge, pickOne[int64](w, 5, 5, 6), step))
	case n < 10:
		doSend(w, step)
	default:
		doAdministration(w)
	}
}

// submitExtra returns a request in the task "extras", whose budget the walker does not exhaust.
func submitExtra(name events.OperationName, payload string, run events.RunID, step events.CausalID) aggregate.Prepare {
	c := rehearsal.PrepareAs(rehearsal.Producer, wire.PrepareRequest{TaskID: "extras", Operation: name, Payload: events.Raw(payload),
		SealedContext: rehearsal.Sealed(run, step)})
	c.Admit = true
	return c
}

func pickOne[T any](w *rehearsal.Walker, all ...T) T { return all[w.Pick(len(all))] }

// doSend sends an effect, and reconciles it if its outcome is unknown. It then requests the step again.
func doSend(w *rehearsal.Walker, step events.CausalID) {
	name := pickOne[events.OperationName](w, "charge", "bill")
	if w.State.Operation(name, 1) == nil {
		name = "charge"
	}
	account := w.Pick(20)
	submit := func(amount int) aggregate.Prepare {
		return submitExtra(name, fmt.Sprintf(`{"account":"%d","amount":%d}`, account, amount), "extras", step)
	}
	id := w.Do(submit(1)).EffectID
	w.Do(w.Claim(id))
	outcome := pickOne(w, events.OutcomeSucceeded, events.OutcomeFailed, events.OutcomeNoEffect)
	switch free := (events.Amounts{"usd_cents": 0}); w.Pick(7) {
	case 0:
		w.Do(w.RateLimited(id))
	case 1:
		w.Do(w.Report(id, outcome, free))
	case 2:
		w.Do(w.Report(id, events.OutcomeSucceeded, nil))
		w.Do(w.Correct(rehearsal.Operator, id, free, w.Pick(2) == 0))
	case 3:
		accepted := w.Report(id, events.OutcomeSucceeded, nil)
		accepted.Result.Means = events.MeansAccepted
		w.Do(accepted)
		w.Do(w.Settle(rehearsal.Operator, id, outcome))
	case 4: // the response arrives after an operator's settlement
		w.Tick(2*time.Second + aggregate.Grace)
		w.Do(aggregate.Sweep{Limit: 50})
		w.Do(w.Settle(rehearsal.Operator, id, outcome))
		late := w.Report(id, events.OutcomeSucceeded, nil)
		late.Result.Means = pickOne(w, events.MeansAccepted, events.MeansCompleted)
		w.Do(late)
	default:
		w.Do(w.Report(id, events.OutcomeUnknown, nil))
		w.Tick(time.Duration(w.Pick(8)) * time.Second)
		w.Do(w.Start(rehearsal.Operator, id, pickOne(w, events.MethodQuery, events.MethodResubmitSameKey)))
		w.Do(pickOne[aggregate.Command](w, w.End(id, outcome, false), w.End(id, "", true), w.Settle(rehearsal.Operator, id, outcome)))
	}
	retry, replacement := submit(1), submit(2)
	retry.Retry, replacement.Replaces = true, id
	w.Do(pickOne[aggregate.Command](w, submit(1), retry, replacement, aggregate.RetryByOperator{Caller: rehearsal.Operator, EffectID: id}))
}

// doPayout sends a payout, and then adds a webhook's evidence or an operator's action.
func doPayout(w *rehearsal.Walker, step events.CausalID) {
	if w.Pick(3) > 0 {
		w.Do(aggregate.Resume{Caller: rehearsal.Operator, Scope: wire.PauseScope{Operation: "payout"}})
	}
	id := w.Do(submitExtra("payout", `{"account":"a","amount":2}`, "extras", step)).EffectID
	w.Do(w.Claim(id))
	report := w.Report(id, pickOne(w, events.OutcomeSucceeded, events.OutcomeSucceeded, events.OutcomeFailed, events.OutcomeUnknown), nil)
	switch w.Pick(3) {
	case 0:
		report = w.RateLimited(id)
	case 1:
		report.Result.Outcome, report.Result.Reason = events.OutcomeSucceeded, events.ReasonClassified
		report.Result.Means, report.Result.ProviderRef = events.MeansAccepted, string(step)
	}
	w.Do(report)
	for range w.Pick(4) {
		w.Do(pickOne[aggregate.Command](w,
			aggregate.ReportWebhook{EffectID: id, Result: aggregate.Result{Outcome: events.OutcomeSucceeded, Means: events.MeansCompleted, ProviderRef: string(step)}},
			aggregate.ReportWebhook{EffectID: id, Result: aggregate.Result{Outcome: events.OutcomeFailed, ProviderRef: string(step)}},
			aggregate.Revoke{Caller: rehearsal.Operator, EffectID: id, Reason: "no longer"},
			aggregate.RetryByOperator{Caller: rehearsal.Operator, EffectID: id},
			aggregate.Dismiss{Caller: rehearsal.Operator, EffectID: id, Reason: "done by hand"},
			w.Correct(rehearsal.Operator, id, events.Amounts{"usd_cents": 0}, false)))
	}
}

func beginPinnedCall(w *rehearsal.World, amount int, key events.CausalID, secret string) events.EffectID {
	begin := submitExtra("call", fmt.Sprintf(`{"amount":%d}`, amount), wire.CallerRun("call"), key)
	begin.NonceSHA256 = aggregate.DigestNonce(secret)
	id := w.Do(begin).EffectID
	claim := w.Claim(id)
	claim.NonceSHA256, claim.CredentialSHA256 = begin.NonceSHA256, ""
	w.Do(claim)
	return id
}

// doCall begins a call for one of a few keys, and usually finishes it.
func doCall(w *rehearsal.Walker) {
	secret := fmt.Sprint("secret ", len(w.Entries))
	id := beginPinnedCall(w.World, pickOne(w, 1, 1, 1, 2), events.CausalID(fmt.Sprint("key-", w.Pick(10))), secret)
	if w.Pick(5) > 0 {
		w.Do(aggregate.FinishCall{Caller: rehearsal.Producer, EffectID: id, Nonce: secret,
			Result: aggregate.Result{Outcome: pickOne(w, events.OutcomeSucceeded, events.OutcomeNoEffect, events.OutcomeNoEffect, events.OutcomeUnknown)}})
	}
}

// doAdministration executes a random command of the ledger's owner.
func doAdministration(w *rehearsal.Walker) {
	head := w.State.Head()
	digest := events.DigestBytes(fmt.Append(nil, head.Seq))
	switch w.Pick(11) {
	case 0:
		u, _ := w.State.User(rehearsal.Producer.Actor())
		token := events.Token{ID: events.TokenID(digest), SHA256: digest, User: rehearsal.Producer.Actor()}
		w.Do(aggregate.AddToken{UserID: u.Identity(), Token: token})
		if w.Pick(4) > 0 {
			w.Do(aggregate.RemoveToken{User: token.User, ID: token.ID})
		}
	case 1:
		w.Do(aggregate.ChangeKey{KeyChanged: events.KeyChanged{Key: events.KeyOfPayloads, PublicKey: string(digest), Former: "old"}})
	case 2:
		w.Do(aggregate.RecordArchived{Segment: events.Archived{First: head.Archived.Last + 1, Last: head.Seq, LastSHA256: head.SHA256, ManifestSHA256: digest}})
	case 3:
		w.Do(aggregate.ApplyConfig{Revision: int64(head.Seq)})
		w.Do(aggregate.ForgetMark{Mark: events.MarkForgotten{Mark: "backup", Location: "backup", Node: rehearsal.Node}})
	case 4:
		w.Do(aggregate.ConfirmClock{Offset: time.Duration(w.Pick(3)) * time.Second})
		w.Do(aggregate.DismissDenials{Caller: rehearsal.Operator, Through: w.At, Reason: "obsolete"})
	case 5:
		users := rehearsal.Users()
		users[0].Email = "ana@example.org"
		w.Do(aggregate.ChangeAccess{Users: users})
		w.Do(aggregate.PinAccount{Email: users[0].Email, Account: events.Account{Issuer: "https://id.example.org", Subject: "1"}})
	case 6:
		w.Do(aggregate.EnterStandby{Node: "node-2", Incarnation: events.Incarnation(fmt.Sprintf("01K%023d", head.Seq)), Program: "rehearsal"})
	case 7:
		w.Do(aggregate.RecoverLedger{From: "backup", Fingerprint: digest})
		w.Do(aggregate.RecoverLedger{From: "backup", Fingerprint: rehearsal.Fingerprint})
	case 8:
		version := int64(100 + head.Seq)
		w.Do(aggregate.RegisterOperation{Contract: rehearsal.Charge(version)})
		w.Do(submitExtra("charge", `{"account":"a","amount":1}`, "extras", events.CausalID(digest[:8])))
		w.Do(aggregate.RetireOperation{Name: "charge", Version: version})
	case 9:
		w.Do(aggregate.RecordAlreadySent{Operation: "bill", BusinessKeys: []string{"account/b"}, Remove: w.Pick(2) == 0})
	case 10:
		limits := head.Limits
		limits.PermitTTLMS++
		w.Do(aggregate.ChangeLimits{Limits: limits})
	}
}

// A log in a format that this version does not write takes only its upgrade, and the recovery before it.
func TestOldFormatTakesOnlyItsUpgrade(t *testing.T) {
	for format := 1; format < events.OldestWrittenLogFormat; format++ {
		log := rehearsal.Recorded(fmt.Sprintf("format%d/calm", format)).Entries
		w := &rehearsal.Walker{World: rehearsal.Resume(log[:len(log)/2]), Pick: rand.New(rand.NewPCG(uint64(format), 0)).IntN}
		commands := []aggregate.Command{w.Takeover(), aggregate.EnterStandby{Node: "node-2", Incarnation: "other"}, aggregate.ReadBarrier{},
			aggregate.ConfirmClock{}, aggregate.ConfirmPlace{}, aggregate.Sweep{Limit: 10}, aggregate.ChangePolicy{Text: rehearsal.DenyAll}}
		for range 100 {
			commands = append(commands, w.Random())
		}
		for _, c := range commands {
			if d := w.Do(c); len(d.Events) > 0 || d.Refusal == nil || d.Refusal.Code != wire.LedgerUnavailable {
				t.Fatalf("format %d, %T: %d events and the refusal %v, want only ledger_unavailable", format, c, len(d.Events), d.Refusal)
			}
		}
		mustSucceed(t, w.Do(aggregate.RecoverLedger{From: "backup", Fingerprint: events.DigestBytes([]byte("new store")), HistoryMissing: true}))
		if hasGap := w.State.Head().Gap != nil; w.State.Format() != format || hasGap != (format > 1) {
			t.Errorf("format %d: a recovery leaves format %d with a gap = %v, want the same format, and a gap if it can record one", format, w.State.Format(), hasGap)
		}
		if w.Upgrade(); !w.State.IsWritable() || w.Entries[len(w.Entries)-1].V != events.NewestLogFormat {
			t.Errorf("format %d: the upgrade leaves format %d, want %d", format, w.State.Format(), events.NewestLogFormat)
		}
		mustSucceed(t, w.Do(aggregate.ChangePolicy{Text: rehearsal.DenyAll}))
		checkAuditAndDigest(t, w.World)
	}
}
