package aggregate_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"runtime"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// matrix lists the expected result of every command in every effect state. Each cell has one letter
// for each emitted event, in order. The letters are followed by "=" if the command is a repeat, or
// by "!" and a short name for the error if the command is refused. A "." means that nothing
// happens. The letters stand for these events:
//
//	P prepared   G permitted  R refused     A admitted    D dispatched  S settled   U unknown
//	a, e reconcile-started, -ended          K acknowledged               X contradicted
//	C run-cancelled   F run-finished   c collected   r admission-refused   E completed
//	N step-ended
//
// "!ended" means that the effect has already been refused, and that the command returns the error
// for that refusal.
const matrix = `
# producer
           prepare  prepare*   submit   admit     admit/ctx  admit/dig  withdraw  cancel  finish
none       PG       PG         PGA      !unknown  !unknown   !unknown   !unknown  !norun  !norun
waiting    =        !mismatch  =        !permit   R!context  !mismatch  R         C       !open
permitted  =        !mismatch  A        A         R!context  !mismatch  R         C       !open
admitted   =        !mismatch  =        =         =          !mismatch  S         C       !open
dispatched =        !mismatch  =        =         =          !mismatch  !late     C       !open
unknown    =        !mismatch  =        =         =          !mismatch  !late     C       !open
attempt    =        !mismatch  =        =         =          !mismatch  !late     C       !open
succeeded  =        !mismatch  =        =         =          !mismatch  !late     C       F
failed     =        !mismatch  =        =         =          !mismatch  !late     C       !disproved
partial    =        !mismatch  =        =         =          !mismatch  !late     C       !disproved
no_effect  =        !mismatch  =        =         =          !mismatch  N!late    C       F
refused    =        !mismatch  !ended   !ended    !ended     !ended     =         C       F
accepted   =        !mismatch  =        =         =          !mismatch  !late     C       F
completing =        !mismatch  =        =         =          !mismatch  !late     C       F
completed  =        !mismatch  =        =         =          !mismatch  !late     C       F
collected  =        !mismatch  =        !unknown  !unknown   !unknown   !unknown  C       F

# approver and operator
           approve   deny      revoke    query     resubmit  settle+   settle-   acknowledge
none       !unknown  !unknown  !unknown  !unknown  !unknown  !unknown  !unknown  !unknown
waiting    G         R         R         !illegal  !illegal  !illegal  !illegal  !illegal
permitted  !illegal  !illegal  R         !illegal  !illegal  !illegal  !illegal  !illegal
admitted   !illegal  !illegal  S         !illegal  !illegal  !illegal  !illegal  !illegal
dispatched !illegal  !illegal  N!late    !illegal  !illegal  !illegal  !illegal  !illegal
unknown    !illegal  !illegal  N!late    a         a         S         S         K
attempt    !illegal  !illegal  N!late    !running  !running  eS        eS        K
succeeded  !illegal  !illegal  N!late    =         =         =         !illegal  !illegal
failed     !illegal  !illegal  N!late    =         =         !illegal  !illegal  !illegal
partial    !illegal  !illegal  N!late    =         =         !illegal  !illegal  !illegal
no_effect  !illegal  !illegal  N         =         =         !illegal  =         !illegal
refused    !ended    !ended    N         !illegal  !illegal  !illegal  !illegal  !illegal
accepted   !illegal  !illegal  N!late    a         =         E         E         !illegal
completing !illegal  !illegal  N!late    !running  =         eE        eE        !illegal
completed  !illegal  !illegal  N!late    =         =         =         X         !illegal
collected  !unknown  !unknown  !unknown  !unknown  !unknown  !unknown  !unknown  !unknown

# dispatcher and reconciler
           claim     claim/dead    abandon   report+   report-   report?   forged      end+      end?      end/none
none       !unknown  !unknown      !unknown  !unknown  !unknown  !unknown  !unknown    !unknown  !unknown  !unknown
waiting    !unknown  !unknown      !unknown  !unknown  !unknown  !unknown  !unknown    =         =         =
permitted  !unknown  !unknown      !unknown  !unknown  !unknown  !unknown  !unknown    =         =         =
admitted   D         !elsewhere    S         !unknown  !unknown  !unknown  !unknown    =         =         =
dispatched =         =             =         S         S         U         !forbidden  =         =         =
unknown    =         =             =         S         S         =         !forbidden  S         =         =
attempt    =         =             =         eS        eS        =         !forbidden  eS        e         e
succeeded  =         =             =         =         X         =         !forbidden  =         =         =
failed     =         =             =         X         X         =         !forbidden  X         =         =
partial    =         =             =         X         X         =         !forbidden  X         =         =
no_effect  =         =             =         X         =         =         !forbidden  X         =         =
refused    !unknown  !unknown      !unknown  !unknown  !unknown  !unknown  !unknown    =         =         =
accepted   =         =             =         =         X         =         !forbidden  =         =         =
completing =         =             =         =         X         =         !forbidden  eE        e         e
completed  =         =             =         =         X         =         !forbidden  =         =         =
collected  !unknown  !unknown      !unknown  !unknown  !unknown  !unknown  !unknown    !unknown  !unknown  !unknown

# ledger
           sweep  overdue  denied  closed  orphaned  collect
none       .      .        .       .       =         .
waiting    .      R        R       R       =         .
permitted  .      R        R       R       =         .
admitted   .      S        S       S       =         .
dispatched .      U        .       .       U         .
unknown    .      .        .       .       =         .
attempt    .      e        .       .       e         .
succeeded  .      .        .       .       =         c
failed     .      .        .       .       =         c
partial    .      .        .       .       =         c
no_effect  .      .        .       .       =         c
refused    .      .        .       .       =         c
accepted   .      .        .       .       =         c
completing .      e        .       .       e         .
completed  .      .        .       .       =         c
collected  .      .        .       .       =         .
`

var eventLetters = map[events.Type]string{
	events.TypePrepared: "P", events.TypePermitted: "G", events.TypeRefused: "R", events.TypeAdmitted: "A", events.TypeDispatched: "D",
	events.TypeSettled: "S", events.TypeUnknown: "U", events.TypeReconcileStarted: "a", events.TypeReconcileEnded: "e",
	events.TypeAcknowledged: "K", events.TypeContradicted: "X", events.TypeRunCancelled: "C", events.TypeRunFinished: "F", events.TypeCollected: "c",
	events.TypeAdmissionRefused: "r", events.TypeCompleted: "E", events.TypeSpooled: "o", events.TypeStepEnded: "N",
}

var codeLabels = map[wire.Code]string{
	wire.UnknownEffect: "unknown", wire.UnknownRun: "norun", wire.BindingMismatch: "mismatch", wire.PermitRequired: "permit",
	wire.EffectContextMismatch: "context", wire.TooLate: "late", wire.RunUnresolved: "open", wire.OutcomeMismatch: "disproved", wire.IllegalTransition: "illegal",
	wire.AttemptInProgress: "running", wire.Forbidden: "forbidden", wire.Revoked: "ended", wire.NotDispatching: "elsewhere",
}

func formatCell(d aggregate.Decision) string {
	var b strings.Builder
	for _, ev := range d.Events {
		b.WriteString(eventLetters[ev.Type])
	}
	switch {
	case d.Refusal != nil:
		b.WriteString("!" + codeLabels[d.Refusal.Code])
	case len(d.Events) == 0 && d.Repeat:
		return "="
	case len(d.Events) == 0:
		return "."
	case d.Repeat:
		b.WriteString("=") // This indicates a bug, because a repeated command must not emit events.
	}
	return b.String()
}

// TestEveryCommandInEveryState checks every cell of the matrix, and checks that no cell is missing.
func TestEveryCommandInEveryState(t *testing.T) {
	states, commands := fixturesByState(), matrixCommands()
	seen := map[string]bool{}
	for block := range strings.SplitSeq(strings.TrimSpace(matrix), "\n\n") {
		lines := strings.Split(block, "\n")
		names := strings.Fields(lines[1])
		for _, line := range lines[2:] {
			fields := strings.Fields(line)
			if len(fields) != len(names)+1 {
				t.Fatalf("row %q has %d cells, want %d", fields[0], len(fields)-1, len(names))
			}
			for i, name := range names {
				seen[fields[0]+" "+name] = true
				if got := evaluateCell(states[fields[0]], commands[name]); got != fields[i+1] {
					t.Errorf("%s in state %s: %s, want %s", name, fields[0], got, fields[i+1])
				}
			}
		}
	}
	for state := range states {
		for command := range commands {
			if !seen[state+" "+command] {
				t.Errorf("the matrix has no cell for %s in state %s", command, state)
			}
		}
	}
}

// matrixFixture is a test ledger that contains one effect in a given state.
type matrixFixture struct {
	rehearsal.World
	id events.EffectID
}

func evaluateCell(from matrixFixture, command func(*matrixFixture) aggregate.Command) string {
	w := from // A shallow copy is enough, because commands never modify the original state.
	return formatCell(w.Do(command(&w)))
}

const plainPayload, otherPayload = `{"account":"a","amount":100}`, `{"account":"a","amount":101}`

// fixturesByState returns a test ledger for each effect state in the matrix, keyed by state name.
func fixturesByState() map[string]matrixFixture {
	none := matrixFixture{World: *rehearsal.New(), id: "01K000000000000000000NEVER"}
	after := func(from matrixFixture, command func(*matrixFixture) aggregate.Command) matrixFixture {
		w := from
		d := w.Do(command(&w))
		if d.Refusal != nil {
			panic(d.Refusal)
		}
		if w.id == none.id {
			w.id = d.EffectID
		}
		return w
	}
	c := matrixCommands()
	settled := func(o events.Outcome, from matrixFixture) matrixFixture {
		return after(from, func(w *matrixFixture) aggregate.Command { return w.Report(w.id, o, nil) })
	}
	waiting := after(none, func(*matrixFixture) aggregate.Command {
		return rehearsal.Prepare(rehearsal.Producer, "wire", plainPayload, "run", "step")
	})
	permitted := after(none, c["prepare"])
	admitted := after(permitted, c["admit"])
	dispatched := after(admitted, c["claim"])
	unknown := settled(events.OutcomeUnknown, dispatched)
	succeeded := settled(events.OutcomeSucceeded, dispatched)
	accepted := after(dispatched, func(w *matrixFixture) aggregate.Command {
		report := w.Report(w.id, events.OutcomeSucceeded, nil)
		report.Result.Means = events.MeansAccepted
		return report
	})
	completing := after(accepted, c["query"])
	collected := succeeded
	collected.Tick(25 * time.Hour)
	return map[string]matrixFixture{
		"none": none, "waiting": waiting, "permitted": permitted, "admitted": admitted, "dispatched": dispatched, "unknown": unknown,
		"attempt": after(unknown, c["query"]), "succeeded": succeeded, "failed": settled(events.OutcomeFailed, dispatched),
		"partial": settled(events.OutcomePartial, dispatched), "no_effect": settled(events.OutcomeNoEffect, dispatched),
		"refused": after(permitted, c["withdraw"]), "collected": after(collected, c["collect"]),
		"accepted": accepted, "completing": completing, "completed": after(completing, c["end+"]),
	}
}

// operation returns the operation name of the effect under test, or "charge" if that effect does
// not exist yet.
func (w *matrixFixture) operation() events.OperationName {
	if e := w.State.Effect(w.id); e != nil {
		return e.Operation()
	}
	return "charge"
}

func matrixCommands() map[string]func(*matrixFixture) aggregate.Command {
	producer, operator, approver := rehearsal.Producer, rehearsal.Operator, rehearsal.Approver
	unchanged := func(w *matrixFixture) aggregate.Command { return aggregate.Sweep{Limit: 10, Recheck: true} }
	return map[string]func(*matrixFixture) aggregate.Command{
		"prepare": func(w *matrixFixture) aggregate.Command {
			return rehearsal.Prepare(producer, w.operation(), plainPayload, "run", "step")
		},
		"prepare*": func(w *matrixFixture) aggregate.Command {
			return rehearsal.Prepare(producer, w.operation(), otherPayload, "run", "step")
		},
		"submit": func(w *matrixFixture) aggregate.Command {
			return rehearsal.Submit(producer, w.operation(), plainPayload, "run", "step")
		},
		"admit": func(w *matrixFixture) aggregate.Command { return w.Admit(producer, w.id) },
		"admit/ctx": func(w *matrixFixture) aggregate.Command {
			cmd, service := w.Admit(producer, w.id), "another"
			cmd.Request.Service = &service
			return cmd
		},
		"admit/dig": func(w *matrixFixture) aggregate.Command {
			cmd := w.Admit(producer, w.id)
			cmd.Request.BindingDigest = events.ZeroDigest
			return cmd
		},
		"withdraw": func(w *matrixFixture) aggregate.Command { return aggregate.Withdraw{Caller: producer, EffectID: w.id} },
		"cancel":   func(*matrixFixture) aggregate.Command { return aggregate.CancelRun{Caller: producer, RunID: "run"} },
		"finish": func(*matrixFixture) aggregate.Command {
			return aggregate.FinishRun{Caller: producer, RunID: "run", Outcome: events.RunSucceeded}
		},
		"approve":  func(w *matrixFixture) aggregate.Command { return w.Approve(approver, w.id) },
		"deny":     func(w *matrixFixture) aggregate.Command { return w.Deny(approver, w.id) },
		"revoke":   func(w *matrixFixture) aggregate.Command { return aggregate.Revoke{Caller: operator, EffectID: w.id} },
		"query":    func(w *matrixFixture) aggregate.Command { return w.Start(operator, w.id, events.MethodQuery) },
		"resubmit": func(w *matrixFixture) aggregate.Command { return w.Start(operator, w.id, events.MethodResubmitSameKey) },
		"settle+":  func(w *matrixFixture) aggregate.Command { return w.Settle(operator, w.id, events.OutcomeSucceeded) },
		"settle-":  func(w *matrixFixture) aggregate.Command { return w.Settle(operator, w.id, events.OutcomeNoEffect) },
		"acknowledge": func(w *matrixFixture) aggregate.Command {
			return aggregate.Acknowledge{Caller: operator, EffectID: w.id}
		},
		"claim": func(w *matrixFixture) aggregate.Command { return w.Claim(w.id) },
		"claim/dead": func(w *matrixFixture) aggregate.Command {
			cmd := w.Claim(w.id)
			w.Restart()
			return cmd
		},
		"abandon": func(w *matrixFixture) aggregate.Command { return w.Abandon(w.id) },
		"report+": func(w *matrixFixture) aggregate.Command { return w.Report(w.id, events.OutcomeSucceeded, nil) },
		"report-": func(w *matrixFixture) aggregate.Command { return w.Report(w.id, events.OutcomeNoEffect, nil) },
		"report?": func(w *matrixFixture) aggregate.Command { return w.Report(w.id, events.OutcomeUnknown, nil) },
		"forged": func(w *matrixFixture) aggregate.Command {
			cmd := w.Report(w.id, events.OutcomeSucceeded, nil)
			cmd.Nonce = "guessed"
			return cmd
		},
		"end+":     func(w *matrixFixture) aggregate.Command { return w.End(w.id, events.OutcomeSucceeded, false) },
		"end?":     func(w *matrixFixture) aggregate.Command { return w.End(w.id, events.OutcomeUnknown, false) },
		"end/none": func(w *matrixFixture) aggregate.Command { return w.End(w.id, events.OutcomeUnknown, true) },
		"sweep":    unchanged,
		"overdue": func(w *matrixFixture) aggregate.Command {
			w.Tick(2 * time.Hour)
			return aggregate.Sweep{Limit: 10}
		},
		"denied": func(w *matrixFixture) aggregate.Command {
			w.Do(aggregate.ChangePolicy{Text: rehearsal.DenyAll})
			return unchanged(w)
		},
		"closed": func(w *matrixFixture) aggregate.Command {
			w.Do(aggregate.CloseTask{Caller: operator, TaskID: "t"})
			return unchanged(w)
		},
		"orphaned": func(w *matrixFixture) aggregate.Command {
			w.Restart()
			return aggregate.Orphaned{EffectID: w.id}
		},
		"collect": func(w *matrixFixture) aggregate.Command {
			w.Tick(25 * time.Hour)
			return aggregate.Collect{Limit: 10}
		},
	}
}

// A branch is unaffected by changes to the original state, even while the branch is being read.
func TestBranchIsIsolatedFromOrigin(t *testing.T) {
	w := rehearsal.Walker{World: rehearsal.New(), Calm: true}
	w.Pick = rand.New(rand.NewPCG(tiertest.Seed(t), 3)).IntN
	for range 400 {
		w.Step()
	}
	s := aggregate.New()
	for i := range w.Entries {
		b := s.Branch()
		want, is := b.Digest(), make(chan events.Digest)
		go func() { is <- b.Digest() }()
		s.Apply(&w.Entries[i])
		if got := <-is; got != want {
			t.Fatalf("entry %d changed an earlier branch", i+1)
		}
	}
	if s.Digest() != w.State.Digest() {
		t.Error("the origin has the wrong final digest")
	}
}

// It is safe to branch a published state from several goroutines at once, which happens when a node
// changes its role while its writer is running. This test relies on the race detector.
func TestConcurrentBranchesOfSharedState(t *testing.T) {
	w := rehearsal.Walker{World: rehearsal.New(), Calm: true}
	w.Pick = rand.New(rand.NewPCG(tiertest.Seed(t), 3)).IntN
	for range 100 {
		w.Step()
	}
	shared, half := aggregate.New(), len(w.Entries)/2
	for i := range half {
		shared.Apply(&w.Entries[i])
	}
	before, after := shared.Digest(), w.State.Digest()
	var all sync.WaitGroup
	for _, origin := range []*aggregate.State{shared, shared, shared.Reading()} {
		all.Go(func() {
			b := origin.Branch()
			for i := half; i < len(w.Entries); i++ {
				b.Apply(&w.Entries[i])
			}
			if b.Digest() != after {
				t.Error("a branch has the wrong final digest")
			}
		})
	}
	all.Wait()
	if shared.Digest() != before {
		t.Error("the branches have changed their origin")
	}
}

// Decisions that share a buffer encode the same events as they would without the buffer, and do not
// overwrite each other's events.
func TestDecisionsShareABuffer(t *testing.T) {
	w := rehearsal.New()
	plain, buffered, buffer := w.State.Branch(), w.State.Branch(), make([]byte, 0, 16)
	var want, got [][]byte
	for i, step := range []events.CausalID{"a", "b", "c"} {
		c := rehearsal.WithCredential(rehearsal.Submit(rehearsal.Producer, "charge", `{"account":"a","amount":5}`, "run", step),
			aggregate.Credential{By: rehearsal.Charge(1).Digest, SHA256: events.ZeroDigest})
		in := aggregate.Input{At: w.At, ID: [16]byte{6: byte(i)}, Seq: w.State.Seq() + 1, Index: len(want)}
		want = append(want, plain.Decide(c, in).Encoded...)
		in.Buffer = &buffer
		got = append(got, buffered.Decide(c, in).Encoded...)
	}
	if len(want) != 9 || !slices.EqualFunc(got, want, bytes.Equal) || !bytes.Equal(buffer, bytes.Join(want, nil)) {
		t.Errorf("%s\nwant\n%s", bytes.Join(got, []byte("\n")), bytes.Join(want, []byte("\n")))
	}
}

// Hashing a state in batches gives the same digest as hashing its records sequentially.
func TestBatchedDigestMatchesSequentialDigest(t *testing.T) {
	w := rehearsal.New()
	for n := range 600 {
		mustSucceed(t, w.Do(rehearsal.Submit(rehearsal.Producer, "charge", `{"account":"a1","amount":5}`, "run", events.CausalID(strconv.Itoa(n)))))
	}
	var lines []byte
	w.State.EachRecord(func(k aggregate.Key, value []byte) {
		if k.Kind != aggregate.KindTotal && k.Kind != aggregate.KindTally && k.Kind != aggregate.KindCohort {
			lines = fmt.Appendf(lines, "%c%s\x00%s", k.Kind, k.ID, events.DigestBytes(value))
		}
	})
	if got, want := w.State.Digest(), events.DigestBytes(lines); got != want {
		t.Errorf("%s, want %s", got, want)
	}
}

func init() {
	tiertest.Rapid(tiertest.Pick(6, 50, 500))
	debug.SetGCPercent(600) // the random walks allocate much and keep little
}

// BenchmarkEffectLifecycle measures the time that it takes to decide all the commands for one
// effect. The submit, claim and report commands each produce a separate log entry.
func BenchmarkEffectLifecycle(b *testing.B) {
	b.ReportAllocs()
	limits := rehearsal.Limits
	limits.EffectRecords, limits.LiveBytes = 0, 0
	w := rehearsal.NewLimited(limits)
	w.Do(w.OpenTask(rehearsal.Operator, "big", "", events.Amounts{"usd_cents": events.MaxAmount, "effects": events.MaxAmount}, rehearsal.Producer))
	for i := range b.N {
		cmd := rehearsal.Submit(rehearsal.Producer, "charge", `{"account":"a","amount":5}`, "run", events.CausalID(strconv.Itoa(i)))
		cmd.Request.TaskID = "big"
		d := w.Do(cmd)
		if d.Refusal != nil {
			b.Fatal(d.Refusal)
		}
		w.Do(w.Claim(d.EffectID))
		w.Do(w.Report(d.EffectID, events.OutcomeSucceeded, events.Amounts{"usd_cents": 5}))
		w.Entries = w.Entries[:0]
	}
}

// BenchmarkLoadOperations loads rules that contain many contracts, as a node does at startup. It
// reports the load time per contract, relative to the time that it takes to compile one contract.
func BenchmarkLoadOperations(b *testing.B) {
	const contracts = 200
	text := func(i int) string {
		return strings.Replace(rehearsal.Charge(1).Text, "name: charge", "name: charge-"+strconv.Itoa(i), 1)
	}
	w, records := rehearsal.New(), map[aggregate.Key][]byte{}
	for i := range contracts {
		w.Do(aggregate.RegisterOperation{Contract: rehearsal.Contract(text(i))})
	}
	w.State.EachRecord(func(k aggregate.Key, v []byte) {
		if k.Kind == aggregate.KindRules {
			records[k] = v
		}
	})
	runtime.GC() // drop the cached contracts
	runtime.GC()
	var one, all time.Duration
	for b.Loop() {
		began := time.Now()
		for i := range 10 {
			rehearsal.Contract(text(contracts + i))
		}
		one += time.Since(began) / 10
		began = time.Now()
		s := aggregate.New()
		for k, v := range records {
			if err := s.Load(k, v); err != nil {
				b.Fatal(err)
			}
		}
		all += time.Since(began)
		if len(s.Operations()) < contracts {
			b.Fatal("contracts are missing")
		}
		runtime.GC()
		runtime.GC()
	}
	b.ReportMetric(float64(all)/float64(one)/contracts, "compilations/contract")
}
