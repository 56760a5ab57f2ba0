package embedded_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/errgroup"

	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/natsserver"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// When the log is full, the node refuses new effects, no matter how fast they arrive. Effects that
// are already admitted can still be settled, and the node can still restart (specification section
// 14).
func TestFullLogRefusesNewEffects(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	s := newService(t)
	r := newFixture(t, s)
	r.writeFile("effectd.yaml", "limits: {log_bytes: 4MiB}\n")
	r.editStreamConfig(func(c *jetstream.StreamConfig) { c.MaxBytes = 4 << 20 })
	r.start()
	r.openTask("shop", 1_000_000)
	_, unblock := s.holdResponses()
	p := r.userClient("producer")
	var mu sync.Mutex
	var admitted []events.EffectID
	var group sync.WaitGroup
	for i := range 8 {
		group.Go(func() {
			for n := 0; ; n++ {
				big := newChargeRequest(fmt.Sprint("run-", i), fmt.Sprint(n), 5)
				big.Payload = events.Raw(`{"account":"a","amount":5,"note":"` + strings.Repeat("n", 10<<10) + `"}`)
				e, err := p.Submit(t.Context(), wire.SubmitRequest{PrepareRequest: big})
				if refusalCode(err) == wire.CapacityExhausted {
					return
				}
				if err != nil {
					t.Error(err)
					return
				}
				mu.Lock()
				admitted = append(admitted, e.EffectID)
				mu.Unlock()
			}
		})
	}
	group.Wait()
	close(unblock)
	s.setHandler(nil)
	for _, id := range admitted {
		wantSettled(t, r.awaitOutcome(id), events.OutcomeSucceeded)
	}
	t.Logf("%d effects", len(admitted))
	s.checkSends(t, len(admitted))
	r.restart()
	p = r.userClient("producer")
	for n := 0; ; n++ { // settling the effects has freed the space that was reserved for them
		e, err := p.Submit(t.Context(), wire.SubmitRequest{PrepareRequest: newChargeRequest("r", fmt.Sprint(n), 5), Wait: wire.WaitTerminal, TimeoutMS: waitTimeout.Milliseconds()})
		if refusalCode(err) == wire.CapacityExhausted {
			t.Logf("%d more", n)
			break
		}
		if err != nil {
			t.Fatal(err)
		}
		wantSettled(t, e, events.OutcomeSucceeded)
	}
	for n := 0; ; n++ { // new tasks cannot use the log's reserved space either
		_, err := r.userClient("operator").TaskOpen(t.Context(), newTaskOpenRequest(events.TaskID(fmt.Sprint("more-", n)), 1))
		if refusalCode(err) == wire.CapacityExhausted {
			break
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if again := r.submit("r", "0"); !again.Repeat { // a repeated request does not use space
		t.Fatalf("effect = %s, want a repeat", formatEffect(again))
	}
	// Raise the size limit of the log, as the owner would.
	r.writeFile("effectd.yaml", "limits: {log_bytes: 8MiB}\ncompression: s2\n")
	r.restart()
	wantSettled(t, r.getEffect(admitted[0]), events.OutcomeSucceeded)
	wantSettled(t, r.submit("r", "more"), events.OutcomeSucceeded)
	foldAndCheck(t, readAll(t, r.attachLog()))
	r.stop()
	r.editStreamConfig(func(c *jetstream.StreamConfig) {
		if c.Compression != jetstream.S2Compression || c.MaxBytes != 8<<20 {
			t.Errorf("the log has compression %v and a limit of %d bytes", c.Compression, c.MaxBytes)
		}
	})
}

// If an approval would admit its effect, the log must have enough space for the admission. When the
// log is full, nothing is recorded and the effect stays pending. Effects that are already admitted
// can still be settled.
func TestFullLogKeepsApprovalsPending(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	s := newService(t)
	r := newFixture(t, s)
	r.writeFile("policy.cedar", largeChargePolicy)
	r.writeFile("effectd.yaml", "limits: {log_bytes: 4MiB}\n")
	r.editStreamConfig(func(c *jetstream.StreamConfig) { c.MaxBytes = 4 << 20 })
	r.start()
	r.openTask("shop", 10_000_000)
	p := r.userClient("producer")
	for n := 0; ; n++ {
		big := newChargeRequest("r", fmt.Sprint(n), 2000)
		big.Payload = events.Raw(`{"account":"a","amount":2000,"note":"` + strings.Repeat("n", 10<<10) + `"}`)
		_, err := p.Submit(t.Context(), wire.SubmitRequest{PrepareRequest: big, Wait: wire.WaitNone})
		if refusalCode(err) == wire.CapacityExhausted {
			break
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	_, unblock := s.holdResponses()
	var admitted, waiting []events.EffectID
	for _, x := range r.listPending("approver") {
		e, err := r.approve(x)
		switch {
		case err == nil && e.State != wire.StatePrepared && e.AdmitError == nil:
			admitted = append(admitted, e.EffectID)
		case refusalCode(err) == wire.CapacityExhausted:
			waiting = append(waiting, x.EffectID)
		default:
			t.Fatal(err, formatEffect(e))
		}
	}
	t.Logf("%d admitted, %d wait", len(admitted), len(waiting))
	if len(waiting) == 0 {
		t.Fatal("every approval fit in the log")
	}
	close(unblock)
	for _, id := range admitted {
		wantSettled(t, r.awaitOutcome(id), events.OutcomeSucceeded)
	}
	for _, id := range waiting {
		if e := r.getEffect(id); e.State != wire.StatePrepared || e.Permit.State != wire.PermitPendingState {
			t.Fatal(formatEffect(e))
		}
	}
	if len(r.listPending("approver")) != len(waiting) {
		t.Error("some pending effects are not listed")
	}
	s.checkSends(t, len(admitted))
}

// Compression takes effect at the first startup after it is configured, and also applies to a
// recovered log.
func TestCompressionTakesEffectAtStartup(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	r := newFixture(t, newService(t))
	r.writeFile("effectd.yaml", "compression: s2\n")
	blocks := filepath.Join(r.dir, "nats", "jetstream", natsserver.LedgerAccount, "streams", wire.LogStream, "msgs")
	r.start()
	r.openTask("shop", 10_000_000)
	p := r.userClient("producer")
	var group errgroup.Group
	group.SetLimit(32)
	for n := range 300 { // enough to fill more than one 1 MiB storage block
		group.Go(func() error {
			_, err := p.Submit(t.Context(), wire.SubmitRequest{PrepareRequest: newChargeRequest("r", fmt.Sprint(n), 5), Wait: wire.WaitTerminal, TimeoutMS: waitTimeout.Milliseconds()})
			return err
		})
	}
	if err := group.Wait(); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the first block is compressed", func() bool {
		first, err := os.Stat(filepath.Join(blocks, "1.blk"))
		return err == nil && first.Size() < 384<<10
	})
	r.restart()
	r.stop()
	all := r.readStoredLog()
	foldAndCheck(t, all)
	if err := os.RemoveAll(filepath.Join(r.dir, "nats")); err != nil {
		t.Fatal(err)
	}
	_, err := embedded.Recover(t.Context(), embedded.RecoverOptions{Options: r.opts, From: "export", Entries: newEntryIterator(all)})
	if err != nil {
		t.Fatal(err)
	}
	r.editStreamConfig(func(c *jetstream.StreamConfig) {
		if c.Compression != jetstream.S2Compression {
			t.Errorf("the recovered log is stored with %v", c.Compression)
		}
	})
}
