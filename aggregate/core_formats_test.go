package aggregate_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io/fs"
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

// Nodes running version 0.1.0 can coexist with newer nodes until the log is upgraded. Until then,
// decisions must use only the events and fields that version 0.1.0 understands.
func TestFormat1StaysReadable(t *testing.T) {
	checkFormatStaysReadable(t, 1, events.TypeLedgerRecovered)
}

// TestFormat2StaysReadable checks that a log in format 2 uses only the events and fields that
// version 0.2.0 understands.
func TestFormat2StaysReadable(t *testing.T) {
	checkFormatStaysReadable(t, 2, events.TypeLedgerRecovered, events.TypeKeyChanged)
}

// TestFormat3StaysReadable checks that a log in format 3 uses only the events and fields that
// version 0.3.0 understands.
func TestFormat3StaysReadable(t *testing.T) {
	checkFormatStaysReadable(t, 3, events.TypeLedgerRecovered, events.TypeKeyChanged, events.TypeArchived, events.TypeTokenAdded, events.TypeTokenRemoved)
}

// TestFormat4StaysReadable checks that a log in format 4 uses only the events and fields that
// version 0.4.0 understands.
func TestFormat4StaysReadable(t *testing.T) {
	checkFormatStaysReadable(t, 4, events.TypeLedgerRecovered, events.TypeKeyChanged, events.TypeArchived, events.TypeTokenAdded, events.TypeTokenRemoved,
		events.TypeAccountPinned, events.TypeConfigApplied, events.TypeMarkForgotten, events.TypeRetained)
}

// TestFormat5StaysReadable checks that a log in format 5 uses only the events and fields that
// version 0.5.0 understands.
func TestFormat5StaysReadable(t *testing.T) {
	checkFormatStaysReadable(t, 5, events.TypeLedgerRecovered, events.TypeKeyChanged, events.TypeArchived, events.TypeTokenAdded, events.TypeTokenRemoved,
		events.TypeAccountPinned, events.TypeConfigApplied, events.TypeMarkForgotten, events.TypeRetained, events.TypeClockConfirmed)
}

// TestFormat6StaysReadable checks that a log in format 6 uses only the events and fields that
// version 0.6.0 understands.
func TestFormat6StaysReadable(t *testing.T) {
	checkFormatStaysReadable(t, 6, events.TypeLedgerRecovered, events.TypeKeyChanged, events.TypeArchived, events.TypeTokenAdded, events.TypeTokenRemoved,
		events.TypeAccountPinned, events.TypeConfigApplied, events.TypeMarkForgotten, events.TypeRetained, events.TypeClockConfirmed)
}

// TestFormat7StaysReadable checks that a log in format 7 uses only the events and fields that
// version 0.7.0 understands.
func TestFormat7StaysReadable(t *testing.T) {
	checkFormatStaysReadable(t, 7, events.TypeLedgerRecovered, events.TypeKeyChanged, events.TypeArchived,
		events.TypeAccountPinned, events.TypeConfigApplied, events.TypeMarkForgotten, events.TypeRetained, events.TypeClockConfirmed,
		events.TypeCallEnded, events.TypeStepReopened, events.TypeNodeStopped, events.TypePayloadShredded)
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
		w := rehearsal.Walker{World: rehearsal.NewInFormat(format)}
		w.Pick = pick
		w.Calm = w.Pick(4) > 0
		w.Controls = format >= 3 && w.Pick(2) == 0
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

var recordWalks = flag.Bool("record-walks", false, "write the missing testdata/formatN.walks.json files")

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
	{name: "upgraded", steps: 40, isCalm: true, hasExtras: true, isUpgrade: true},
}

// laterStops has the steps of the walks in log format 7 with a correction that 0.7.0 only refused, and that now
// also stops its step. 0.7.0 applies and verifies such a stop like any other, so the walks leave it out.
var laterStops = map[string][]int{"rough": {93, 109, 308}, "calm": {242, 398}, "extras": {242, 275, 281, 332, 360, 386, 397, 400, 429, 471}}

// stepWithoutStops is like [rehearsal.Walker.Step], but drops the commands that stop a step.
func stepWithoutStops(w *rehearsal.Walker) {
	before := *w.World
	commands, decisions := w.Step()
	isStop := func(ev events.Event) bool {
		ended, isEnd := ev.Data.(events.StepEnded)
		return isEnd && ended.Reason == events.ReasonSuperseded
	}
	for i, d := range decisions {
		if slices.ContainsFunc(d.Events, isStop) {
			commands[i] = aggregate.Withdraw{} // it is refused, and uses up the same IDs
		}
	}
	before.At = w.At.Add(-time.Millisecond)
	*w.World = before
	w.Batch(commands...)
}

func dropLastEntry(w *rehearsal.World) {
	w.Entries, w.State = w.Entries[:len(w.Entries)-1], aggregate.New()
	for i := range w.Entries {
		w.State.Apply(&w.Entries[i])
	}
}

// A walkRecord is the result of a pinnedWalk.
type walkRecord struct {
	// Log is the digest of the last entry, which the hash chain makes depend on every event.
	Log events.Digest `json:"log"`
	// States has the state digest after every 100 steps, and at the end.
	States []events.Digest `json:"states"`
	// Entries has the first two digits of each entry's digest, to locate the first difference.
	Entries string `json:"entries"`
}

// In a released log format, the same commands always lead to the same entries and the same state
// digest. The nodes of a cluster run different versions during an upgrade, and must agree on both.
//
// If this test fails, restrict the changed rule to the unreleased format. The same applies to a new
// move of [rehearsal.Walker], which must test the format before it calls Pick.
func TestReleasedFormatsKeepDecisionsAndDigests(t *testing.T) {
	for format := 1; format <= newestReleasedFormat; format++ {
		t.Run(fmt.Sprint("format ", format), func(t *testing.T) {
			t.Parallel()
			got, logs := map[string]walkRecord{}, map[string][]events.Stored{}
			missing := loadReleasedEventTypes(t, format)
			for i, walk := range pinnedWalks {
				got[walk.name], logs[walk.name] = walk.run(t, format, uint64(i))
				for _, entry := range logs[walk.name] {
					for _, ev := range entry.Events {
						delete(missing, "event."+string(ev.Type))
					}
				}
			}
			want := loadWalkRecords(t, format, got)
			for _, walk := range pinnedWalks {
				compareWalk(t, walk.name, logs[walk.name], got[walk.name], want[walk.name])
			}
			if len(missing) > 0 && !t.Failed() {
				t.Errorf("the walks lack the events %v, want every event of the format", slices.Sorted(maps.Keys(missing)))
			}
		})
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

// loadWalkRecords reads the records of a format. With -record-walks, it creates a missing file from got.
func loadWalkRecords(t *testing.T, format int, got map[string]walkRecord) (want map[string]walkRecord) {
	t.Helper()
	file := filepath.Join("testdata", fmt.Sprintf("format%d.walks.json", format))
	text, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) && *recordWalks {
		if text, err = json.MarshalIndent(got, "", " "); err == nil {
			err = os.WriteFile(file, append(text, '\n'), 0o644)
		}
	}
	if err == nil {
		err = json.Unmarshal(text, &want)
	}
	if err != nil {
		t.Fatal(err)
	}
	return want
}

func compareWalk(t *testing.T, name string, log []events.Stored, got, want walkRecord) {
	t.Helper()
	if got.Log == want.Log {
		if !slices.Equal(got.States, want.States) {
			t.Errorf("walk %s: the entries are unchanged, but the state digests = %v, want %v", name, got.States, want.States)
		}
		return
	}
	same := 0
	for same < min(len(got.Entries), len(want.Entries)) && got.Entries[same] == want.Entries[same] {
		same++
	}
	first := log[min(same/2, len(log)-1)]
	t.Errorf("walk %s: log digest = %s, want %s; the first entry that differs is %d:\n%s", name, got.Log, want.Log, first.Seq, first.Body)
}

// run performs the walk, and checks that a replay of the stored entries arrives at the same state.
func (p pinnedWalk) run(t *testing.T, format int, seed uint64) (r walkRecord, log []events.Stored) {
	t.Helper()
	first := format
	if p.isUpgrade {
		first = max(1, format-1)
	}
	w := &rehearsal.Walker{World: rehearsal.NewInFormat(first), Calm: p.isCalm, Controls: p.hasControls && format >= 3,
		Pick: rand.New(rand.NewPCG(uint64(format), seed)).IntN}
	if w.Controls {
		w.AddControls()
	}
	if p.hasExtras {
		w.Do(w.OpenTask(rehearsal.Operator, "extras", "", events.Amounts{"usd_cents": 1_000_000}, rehearsal.Producer))
		registerExtraOperations(w.World)
	}
	steps := p.steps * max(format, 3) // later formats have more rules
	for step := 1; step <= steps; step++ {
		if p.isUpgrade && step == steps/2 {
			upgradeTo(w.World, format)
			registerExtraOperations(w.World)
		}
		isExtra, hasLaterStop := p.hasExtras && w.Pick(2) == 0, format == 7 && slices.Contains(laterStops[p.name], step)
		switch {
		case isExtra && hasLaterStop:
			doExtraCommand(w)
			dropLastEntry(w.World)
		case isExtra:
			doExtraCommand(w)
		case hasLaterStop:
			stepWithoutStops(w)
		default:
			w.Step()
		}
		if step%100 == 0 {
			r.States = append(r.States, w.State.Digest())
		}
	}
	if p.hasExtras {
		doRareCommands(w.World)
	}
	expireAndCollect(w.World)
	r.Log, r.States = w.State.Head().SHA256, append(r.States, w.State.Digest())

	replayed := aggregate.New()
	for _, entry := range w.Entries {
		r.Entries += string(entry.SHA256[:2])
		stored, err := events.Open(entry.Body)
		if err != nil {
			t.Fatalf("walk %s: entry %d: %v", p.name, entry.Seq, err)
		}
		replayed.Apply(&stored)
	}
	if got, want := replayed.Digest(), w.State.Digest(); got != want {
		t.Errorf("walk %s: state digest after a replay = %s, want %s", p.name, got, want)
	}
	return r, w.Entries
}

// upgradeTo switches the log to the given format, as the release that introduced the format does.
func upgradeTo(w *rehearsal.World, format int) {
	before := w.State
	w.Restart()
	last := &w.Entries[len(w.Entries)-1]
	opened := last.Events[0].Data.(events.LedgerOpened)
	if format > 1 {
		opened.Format = format
	}
	last.V, last.Events[0].Data = format, opened
	*last = events.SealEncoded(last.Entry, [][]byte{events.CanonicalOf(&last.Events[0])})
	w.State = before.Branch()
	w.State.Apply(last)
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
	if w.State.Format() >= 8 {
		spooled := w.Report(unknown, events.OutcomeUnknown, nil)
		spooled.AuditIncomplete = true
		w.Do(spooled)
		w.AddControls()
		w.Do(w.Approve(rehearsal.Ann, w.Do(submitExtra("wire", `{"account":"a","amount":1}`, "rare", "approved")).EffectID))
		w.Do(aggregate.ChangePolicy{Text: rehearsal.Policy + extraPolicies})
	}

	w.Do(rehearsal.Amend(rehearsal.Operator, wire.TaskAmendRequest{TaskID: "extras", ExpiresAt: w.At.Add(100 * time.Hour).String()}))
	w.Do(aggregate.CancelRun{Caller: rehearsal.Producer, RunID: "rare", Reason: "stop"})
	w.Do(aggregate.CloseTask{Caller: rehearsal.Operator, TaskID: "t", Reason: "enough"})
	if w.State.Format() >= 7 {
		w.Do(aggregate.RecordShred{Caller: rehearsal.Operator, Effects: []events.EffectID{letterID}})
		doRareCall(w)
		w.Do(aggregate.RecordStop{Dispatcher: events.Dispatcher{Node: rehearsal.Node, Incarnation: w.State.Head().Writer().Incarnation}})
	}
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

// registerExtraOperations registers the operations of doExtraCommand that the log's format supports.
func registerExtraOperations(w *rehearsal.World) {
	payout := strings.Replace(rehearsal.RetryingCharge().Text, "name: charge\nversion: 3\n", "name: payout\n", 1) + `secrets: [HOOK]
webhook:
  verify: {scheme: stripe, secret: HOOK}
  provider_ref: request.json.id
  rules: [{when: request.json.paid, outcome: succeeded}, {when: request.json.bounced, outcome: failed, final: true}]
`
	for _, c := range []struct {
		format int
		text   string
	}{
		{2, rehearsal.Letter().Text},
		{4, rehearsal.Refund().Text},
		{4, payout + "version: 1\n"},
		{5, payout + "version: 2\nhold_after: 1\n"},
		{6, payout + "version: 3\nhold_after: 2\nkeep_trying: true\n"},
		{6, "name: call\nversion: 1\nadapter: {kind: caller}\nexposes: [amount]\ncost: {usd_cents: payload.amount}\n"},
	} {
		if w.State.Format() >= c.format {
			w.Do(aggregate.RegisterOperation{Contract: rehearsal.Contract(c.text)})
		}
	}
}

// doExtraCommand executes random commands of the kinds that [rehearsal.Walker] issues rarely or never.
func doExtraCommand(w *rehearsal.Walker) {
	if text, _, _ := w.State.Policy(); !strings.Contains(text, extraPolicies) {
		w.Do(aggregate.ChangePolicy{Text: text + extraPolicies})
	}
	format, step := w.State.Format(), events.CausalID(fmt.Sprint("extra-", len(w.Entries)))
	switch n := w.Pick(14); {
	case n < 3 && format >= 4:
		doPayout(w, step)
	case n < 5 && format >= 6:
		doCall(w)
	case n == 5 && format >= 4:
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

// doAdministration executes a random command of the ledger's owner, which the format may not support.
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
