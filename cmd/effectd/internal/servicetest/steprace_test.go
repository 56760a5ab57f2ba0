//go:build system || soak

package servicetest

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"fmt"
	mathrand "math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nkeys"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// A stepRace is two nodes on three NATS servers, and the users who race on each step.
type stepRace struct {
	*office
	seed      uint64
	nodes     [2]*testNode
	kill      [2]func()
	flags     []string
	producer  *client.Client
	operators [2]*client.Client

	revoked  sync.Map // the invoices whose revocation the ledger has accepted
	answered sync.Map // the answer to each direct correction
}

// Two operators, a correcting producer and the node's own retries race on the same steps, while the leader is killed.
func TestRaceOnStepsDuringFailover(t *testing.T) {
	tiertest.Soak(t)
	const invoices, atOnce, failovers = 400, 20, 4
	r := startStepRace(t)
	var started, finished atomic.Int64
	var users sync.WaitGroup
	t.Cleanup(users.Wait)
	for range atOnce {
		users.Go(func() {
			for invoice := started.Add(1); invoice <= invoices && t.Context().Err() == nil; invoice = started.Add(1) {
				r.raceOn(t.Context(), int(invoice))
				finished.Add(1)
			}
		})
	}
	// The nodes take turns as the leader. Their own delays are left alone, so that their retries meet the users.
	for i := range failovers {
		eventually(t, "the next failover", func() bool { return finished.Load() >= int64((i+1)*invoices/(failovers+1)) })
		r.kill[i%2]()
		sends := r.seen.count("bank: 200")
		eventually(t, "the other node to pay", func() bool { return r.seen.count("bank: 200") > sends+2 })
		r.kill[i%2] = r.nodes[i%2].serve(r.flags...)
	}
	eventually(t, "the users to finish", func() bool { return finished.Load() == invoices })

	for invoice := range r.revoked.Range {
		r.closed[invoice.(int)] = true
	}
	r.workUntil("the outcome of each revoked step", r.closeRevoked)
	r.finish(invoices)
	history, paid := r.auditLog(), r.bank.statement()
	for invoice, isClosed := range r.closed {
		if isClosed && paid[invoice] != 0 {
			t.Errorf("invoice %d was paid with %d, want no payment because its revocation was accepted", invoice, paid[invoice])
		}
	}
	for correction, answer := range r.answered.Range {
		p := correction.(payable)
		if step := history.steps[p.Invoice]; step.readAt[p.Amount] == 0 && !step.isRevoked {
			t.Errorf("the log lacks the correction %+v, want a replacement or a stop; its answer was %+v", p, answer)
		}
	}
	for invoice, step := range history.steps {
		if report := r.reported[invoice]; step.isStopped && !step.isRevoked && report.Requested["usd_cents"] != step.amount {
			t.Errorf("invoice %d was reported as %+v, want a report that a correction has stopped %d", invoice, report, step.amount)
		}
	}
	if history.writers <= failovers {
		t.Errorf("%d leaders have claimed effects, want at least %d", history.writers, failovers+1)
	}
	t.Logf("%d of %d invoices were paid, under %d leaders", len(paid), invoices, history.writers)
	r.seen.report(t, "race: retry: ok", "race: retry with replace: ok", "race: revoke: ok", "race: revoke: too_late", "race: correct: applied", "race: correct: too late", "race: correct: queued")
}

func answerInRace(_ payable, _ int, random *mathrand.Rand) bankAnswer {
	statuses := []int{http.StatusOK, http.StatusPaymentRequired, http.StatusTooManyRequests, http.StatusTooManyRequests}
	return bankAnswer{status: statuses[random.IntN(len(statuses))], delay: time.Duration(random.IntN(400)) * time.Millisecond, isLost: random.IntN(100) < 2}
}

func startStepRace(t *testing.T) *stepRace {
	r := &stepRace{seed: tiertest.Seed(t)}
	bank := startPayablesBank(t, r.seed, &tally{}, answerInRace)
	secret := make([]byte, 32)
	rand.Read(secret)
	env := []string{"EFFECTD_ROOT_KEY_FILE=" + writeFile(t, t.TempDir(), "root.key", base64.StdEncoding.EncodeToString(secret))}
	for i := range r.nodes {
		r.nodes[i] = &testNode{t: t, dir: filepath.Join(t.TempDir(), "data"), env: env}
	}
	first, second := r.nodes[0], r.nodes[1]
	first.mustRun("nats-config")
	addOperatorBeforeInit(t, first.dir, "colleague")
	// A hold would keep most attempts from being sent while the users act.
	writeFile(t, filepath.Join(first.dir, "operations"), "pay.yaml", fmt.Sprintf(payablesContract, 1, bank.url)+"hold_after: 1000\n")
	urls := startCluster(t, first.mustRun("nats-config", "--store", "/STORE"))
	eventually(t, "the ledger to be created", func() bool { return first.run("init", "--nats", urls).code == 0 })
	key := func(user string) string { return filepath.Join(first.dir, "keys", user+".nk") }
	r.flags = []string{"--nats", urls, "--nkey", key("ledger")}
	r.kill[0] = first.serve(r.flags...)
	first.mustRun("task", "open", "bills", "--holder", "main/producer", "--expires", "24h", "--budget", "usd_cents=1000000000", "--budget", "effects=100000")
	check(t, os.Mkdir(second.dir, 0o700))
	writeFile(t, second.dir, "effectd.yaml", string(must(os.ReadFile(filepath.Join(first.dir, "effectd.yaml")))(t)))
	r.kill[1] = second.serve(append([]string{"--bootstrap"}, r.flags...)...)

	connect := func(user string) *client.Client {
		c := must(client.Open(t.Context(), client.Config{URL: urls, KeyFile: key(user)}))(t)
		t.Cleanup(c.Close)
		return c
	}
	r.producer, r.operators = connect("producer"), [2]*client.Client{connect("operator"), connect("colleague")}
	r.office = newOffice(first, r.operators[0], bank)
	return r
}

// addOperatorBeforeInit adds a user whom the servers must know from their start, which `user add` cannot do.
func addOperatorBeforeInit(t *testing.T, dir, name string) {
	key := must(nkeys.CreateUser())(t)
	writeFile(t, filepath.Join(dir, "keys"), name+".nk", string(must(key.Seed())(t)))
	users := must(os.ReadFile(filepath.Join(dir, "users.yaml")))(t)
	writeFile(t, dir, "users.yaml", fmt.Sprintf("%s- {tenant: main, principal: %s, role: operator, public_key: %s}\n", users, name, must(key.PublicKey())(t)))
}

// raceOn submits an invoice, and lets the three users act on it at once.
func (r *stepRace) raceOn(ctx context.Context, invoice int) {
	first := submitOriginal(ctx, r.t, r.producer, invoice)
	random := func(user int) *mathrand.Rand { return mathrand.New(mathrand.NewPCG(r.seed, uint64(3*invoice+user))) }
	var users sync.WaitGroup
	for i, operator := range r.operators {
		users.Go(func() { r.operate(ctx, operator, invoice, first, random(i)) })
	}
	r.correct(ctx, invoice, first, random(2))
	users.Wait()
}

// operate looks at a step, and acts a moment later on what may be stale by then, whatever its verdict advises.
func (r *stepRace) operate(ctx context.Context, operator *client.Client, invoice int, first events.EffectID, random *mathrand.Rand) {
	for range 5 {
		think(ctx, time.Duration(random.IntN(1000))*time.Millisecond)
		e, err := operator.Get(ctx, wire.GetRequest{RunID: "run", CausalID: events.CausalID(strconv.Itoa(invoice))})
		if err != nil {
			continue
		}
		think(ctx, time.Duration(random.IntN(200))*time.Millisecond)
		retry := wire.RetryRequest{EffectID: e.EffectID}
		if random.IntN(2) == 0 {
			retry.UnchangedSince = e.Position.String()
		}
		switch move := random.IntN(30); {
		case move == 0:
			_, err = operator.Revoke(ctx, wire.EffectReasonRequest{EffectID: first, Reason: "paid by hand"})
			if err == nil {
				r.revoked.Store(invoice, true)
			}
			r.seen.add("race: revoke: " + describeAnswer(err))
		case move < 12:
			_, err = operator.RetryEffect(ctx, retry)
			r.seen.add("race: retry: " + describeAnswer(err))
		default:
			retry.Replace = true
			_, err = operator.RetryEffect(ctx, retry)
			r.seen.add("race: retry with replace: " + describeAnswer(err))
		}
	}
}

// correct makes up to two corrections, each with the ID that the producer was given last, and gives up after a refusal.
func (r *stepRace) correct(ctx context.Context, invoice int, given events.EffectID, random *mathrand.Rand) {
	for n := range random.IntN(3) {
		think(ctx, time.Duration(random.IntN(2000))*time.Millisecond)
		correction, send := payableOf(invoice, n+1), newGoCorrector(r.producer)
		if random.IntN(4) == 0 {
			send = newQueueCorrector(r.producer)
		}
		a := send(ctx, correction, given)
		for a.Kind == "error" && ctx.Err() == nil {
			a = send(ctx, correction, given)
		}
		a.checkClaims(r.t, r.bank, correction)
		r.seen.add("race: correct: " + a.describe())
		if a.Kind != "queued" {
			r.answered.Store(correction, a)
		}
		given = a.effectID
		if given == "" {
			return
		}
	}
}

// closeRevoked adds the steps that a revocation has closed although its reply was lost or was `too_late`. It
// reports whether each revoked step has an outcome.
func (r *stepRace) closeRevoked() bool {
	effects, isComplete := r.list(wire.EffectFilter{RunID: "run"})
	for _, e := range effects {
		isRevoked := e.Reason == events.ReasonRevoked
		if e.StepEnded != nil && e.StepEnded.Reason == events.ReasonRevoked {
			isRevoked = true
		}
		switch {
		case !isRevoked, e.Fate == wire.FateDone:
		case e.Fate == wire.FateStopped:
			r.closed[invoiceOf(e.CausalID)] = true
		default:
			isComplete = false
		}
	}
	return isComplete
}
