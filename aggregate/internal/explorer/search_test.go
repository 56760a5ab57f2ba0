package explorer

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
)

// bounds limits the attempts of a history, its rare events, and its changes of key or time.
type bounds struct{ attempts, rare, changes int }

// A subject is a kind of operation, with everything that can happen to it.
type subject struct {
	isByCaller, hasReturnRule bool
	setUp, judge              func(*world) // for the first world, and for each new one
	moves                     []move
	situations                []string
}

var (
	sends = subject{setUp: setUpSends, judge: judgeSends, moves: moves, situations: situations}
	calls = subject{isByCaller: true, setUp: setUpCalls, judge: judgeCalls, moves: callMoves, situations: callSituations}
	steps = subject{setUp: setUpStep, judge: judgeStep, moves: stepMoves, situations: stepSituations}
)

type configuration struct {
	name, unique string
	keepsTrying  bool
	format       int // of the recorded histories from which the search begins, or zero
}

// Each situation must occur, and each move must change something. A move that must be refused counts itself.
var situations = []string{
	"a claim is refused",
	"a resubmission is refused",
	"a returned payment is made again in its step",
	"a settlement is refuted after a change of key",
	"a webhook names a collected effect",
	"an operator makes an attempt",
	"paid twice, on a request after `within`",
	"paid twice, with an approval",
	"paid twice, without a business key",
	"paid twice, without evidence of the first payment",
	"the bank rejects a known key with another amount",
	"the bank replays its answer",
	"the ledger makes an attempt",
}

// A plan is one bound, and the configurations that are searched up to it.
type plan struct {
	limit          bounds
	configurations []configuration
}

// explore returns how often each move and situation occurred, or nil if a search was skipped or has failed.
func (x subject) explore(t *testing.T, plans ...plan) map[string]int {
	counts, unfinished := map[string]int{}, 0
	for _, p := range plans {
		for _, c := range p.configurations {
			unfinished++
			t.Run(fmt.Sprintf("%s %d-%d-%d", c.name, p.limit.attempts, p.limit.rare, p.limit.changes), func(t *testing.T) {
				s := search{subject: x, configuration: c, t: t, limit: p.limit, counts: counts}
				s.run()
				unfinished--
			})
		}
	}
	if unfinished > 0 {
		return nil
	}
	return counts
}

// cover is like explore, and also requires every move and situation to occur.
func (x subject) cover(t *testing.T, plans ...plan) {
	counts := x.explore(t, plans...)
	if counts == nil {
		return
	}
	wanted := slices.Clone(x.situations)
	for _, m := range x.moves {
		wanted = append(wanted, m.name)
	}
	for _, name := range wanted {
		t.Logf("%8d %s", counts[name], name)
		if counts[name] == 0 {
			t.Errorf("%q never occurred, want it at least once", name)
		}
	}
}

// A search explores one configuration.
type search struct {
	subject
	configuration
	t        *testing.T
	limit    bounds
	counts   map[string]int
	version2 *operation.Contract
}

func (c configuration) hasWithin() bool { return strings.Contains(c.unique, "within") }

// A world is the ledger and the model after one history. A copy is independent of the original.
type world struct {
	*search
	rehearsal.World
	model
	ids        [maxAttempts]events.EffectID
	keys       [maxAttempts]events.IdempotencyKey
	preparedIn [maxAttempts]events.Position
	askedAt    [maxOrders]events.Instant
	listedAt   events.Position
	stepKeys   [maxKeys]events.IdempotencyKey // set only in the search of gaps
	history    *history
}

type history struct {
	earlier *history
	move    *move
	attempt int
}

func (h *history) String() string {
	if h == nil {
		return ""
	}
	if h.move.cost == change {
		return fmt.Sprintf("%s\n  %s", h.earlier, h.move.name)
	}
	return fmt.Sprintf("%s\n  attempt %d: %s", h.earlier, h.attempt+1, h.move.name)
}

func (w *world) effect(i int) *aggregate.Effect { return w.State.Effect(w.ids[i]) }
func (w *world) number(id events.EffectID) int  { return slices.Index(w.ids[:w.used.attempts], id) }
func (w *world) count(situation string)         { w.counts[situation]++ }

func (w *world) fail(fault string) { w.t.Fatalf("%s, after:%s", fault, w.history) }

func (w *world) must(c aggregate.Command) {
	if d := w.Do(c); d.Refusal != nil {
		w.fail(fmt.Sprintf("%T is refused: %v", c, d.Refusal))
	}
}

const policy = rehearsal.ApproveAll + `
permit(principal in Role::"operator", action == Action::"resubmit", resource);
permit(principal in Role::"producer", action == Action::"commit", resource) when { context.max_cost.usd_cents != 900 };`

func (s *search) contract(version, prefix, unique string) *operation.Contract {
	text := strings.Replace(rehearsal.RetryingCharge().Text, "version: 3", "version: "+version, 1)
	if s.isByCaller {
		text = fmt.Sprintf(callContract, version)
	}
	text += `secrets: [HOOK]
webhook:
  verify: {scheme: stripe, secret: HOOK}
  key: request.json.key
  rules: [{when: request.json.failed, outcome: failed, final: true}, {when: request.json.paid, outcome: succeeded}]
`
	if s.hasReturnRule {
		text = strings.Replace(text, "rules: [{when: request", "rules: ["+returnRule+"{when: request", 1)
	}
	if s.keepsTrying {
		text += "keep_trying: true\n"
	}
	if unique != "" {
		text += `unique: {key: "` + prefix + `/${payload.account}", ` + unique + "}\n"
	}
	return rehearsal.Contract(strings.Replace(text, "name: charge", "name: pay", 1))
}

func setUpSends(w *world) {
	w.version2 = w.contract("2", "new", cmp.Or(w.unique, "duplicate: refuse"))
	w.must(aggregate.ChangePolicy{Text: policy})
}

func setUpCalls(w *world) {
	setUpSends(w)
	w.openLongTask()
}

func (w *world) openLongTask() {
	task := w.OpenTask(rehearsal.Operator, "long", "", events.Amounts{"usd_cents": 10_000}, rehearsal.Producer, rehearsal.Other)
	task.ExpiresAt = w.At.Add(365 * 24 * time.Hour)
	w.must(task)
}

func judgeSends(w *world) {
	w.judgeAdvice()
	w.judgeAttention()
}

func judgeCalls(w *world) {
	judgeSends(w)
	w.judgeFreeKeys()
}

// starts returns the worlds from which the search begins.
func (s *search) starts() []*world {
	if s.format != 0 {
		return s.upgradedWorlds()
	}
	return []*world{s.newWorld(rehearsal.New())}
}

func (s *search) newWorld(ledger *rehearsal.World) *world {
	w := &world{search: s, World: *ledger}
	w.must(aggregate.RegisterOperation{Contract: s.contract("1", "old", s.unique)})
	s.setUp(w)
	return w
}

// run searches breadth first, so the first fault that it finds has a shortest history.
func (s *search) run() {
	seen, merges := map[fingerprint]bool{}, 0
	for level := s.starts(); len(level) > 0; {
		var nextLevel []*world
		recent := map[fingerprint]*world{}
		for i, w := range level {
			level[i] = nil // a level can take gigabytes
			for _, next := range w.successors() {
				switch f := next.fingerprint(); {
				case !seen[f]:
					s.judge(next)
					seen[f], recent[f], nextLevel = true, next, append(nextLevel, next)
				case recent[f] != nil:
					merges++
					if merges%mergeSample == 0 {
						s.checkMerge(recent[f], next)
					}
				}
			}
		}
		level = nextLevel
	}
	s.t.Logf("%d states", len(seen))
}

// successors plays every possible move, and returns the worlds in which something has changed.
func (w *world) successors() (all []*world) {
	for n, m := range w.moves {
		used := bounds{w.used.attempts, w.used.rare + m.cost.rare, w.used.changes + m.cost.changes}
		if used.attempts+m.cost.attempts > w.limit.attempts || used.rare > w.limit.rare || used.changes > w.limit.changes {
			continue
		}
		for i := range w.limit.attempts {
			if !m.when(w, i) || w.isPruned(m) {
				continue
			}
			next := *w
			next.history = &history{w.history, &w.moves[n], i}
			m.play(&next, i)
			if next.used.attempts > w.limit.attempts {
				continue
			}
			if next.State != w.State || next.model != w.model {
				w.count(m.name)
				next.used.rare, next.used.changes, next.Entries = used.rare, used.changes, nil
				all = append(all, &next)
			}
		}
	}
	return all
}

// isPruned keeps the searches affordable. In the search of one step, no change follows a revocation. The search
// of three sends has at most two steps, and nothing happens between a claim and its result.
func (w *world) isPruned(m move) bool {
	if w.asked > 0 {
		return m.cost == change && w.isRevoked
	}
	if w.limit.attempts < 3 || w.isByCaller {
		return false
	}
	if w.isSending() {
		return !slices.ContainsFunc(results, func(r move) bool { return r.name == m.name })
	}
	return w.attempts[1].step == 1 && strings.HasSuffix(m.name, "as a new step")
}

// One in mergeSample merges is checked.
const mergeSample = 50

// checkMerge fails unless every move has the same result in two worlds with the same fingerprint.
func (s *search) checkMerge(a, b *world) {
	isSame := func(x, y *world) bool { return x.history.move == y.history.move && x.fingerprint() == y.fingerprint() }
	if !slices.EqualFunc(a.successors(), b.successors(), isSame) {
		s.t.Fatalf("the fingerprint omits something that the rules read; add the difference between:%s\nand:%s", a.history, b.history)
	}
}
