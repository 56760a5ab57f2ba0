package recoverytest

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/errgroup"

	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/embedded/natsserver"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// When the log is full, the node refuses new effects, no matter how fast they arrive. Effects that
// are already admitted can still be settled, and the node can still restart (specification section
// 14).
func TestFullLogRefusesNewEffects(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	s := testnode.NewService(t)
	r := testnode.New(t, s)
	r.WriteFile("effectd.yaml", "limits: {log_bytes: 4MiB}\n")
	editStreamConfig(r, func(c *jetstream.StreamConfig) { c.MaxBytes = 4 << 20 })
	r.Start()
	r.OpenTask("shop", 1_000_000)
	_, unblock := s.HoldResponses()
	p := r.UserClient("producer")
	var mu sync.Mutex
	var admitted []events.EffectID
	var group sync.WaitGroup
	for i := range 8 {
		group.Go(func() {
			for n := 0; ; n++ {
				big := testnode.NewChargeRequest(fmt.Sprint("run-", i), fmt.Sprint(n), 5)
				big.Payload = events.Raw(`{"account":"a","amount":5,"note":"` + strings.Repeat("n", 10<<10) + `"}`)
				e, err := p.Submit(t.Context(), wire.SubmitRequest{PrepareRequest: big})
				if testnode.RefusalCode(err) == wire.CapacityExhausted {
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
	s.SetHandler(nil)
	for _, id := range admitted {
		testnode.WantSettled(t, r.AwaitOutcome(id), events.OutcomeSucceeded)
	}
	t.Logf("%d effects", len(admitted))
	s.CheckSends(t, len(admitted))
	r.Restart()
	p = r.UserClient("producer")
	for n := 0; ; n++ { // settling the effects has freed the space that was reserved for them
		e, err := p.Submit(t.Context(), wire.SubmitRequest{PrepareRequest: testnode.NewChargeRequest("r", fmt.Sprint(n), 5), Wait: wire.WaitTerminal, TimeoutMS: testnode.WaitTimeout.Milliseconds()})
		if testnode.RefusalCode(err) == wire.CapacityExhausted {
			t.Logf("%d more", n)
			break
		}
		if err != nil {
			t.Fatal(err)
		}
		testnode.WantSettled(t, e, events.OutcomeSucceeded)
	}
	for n := 0; ; n++ { // new tasks cannot use the log's reserved space either
		_, err := r.UserClient("operator").TaskOpen(t.Context(), testnode.NewTaskOpenRequest(events.TaskID(fmt.Sprint("more-", n)), 1))
		if testnode.RefusalCode(err) == wire.CapacityExhausted {
			break
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if again := r.Submit("r", "0"); !again.Repeat { // a repeated request does not use space
		t.Fatalf("effect = %s, want a repeat", testnode.FormatEffect(again))
	}
	// Raise the size limit of the log, as the owner would.
	r.WriteFile("effectd.yaml", "limits: {log_bytes: 8MiB}\ncompression: s2\n")
	r.Restart()
	testnode.WantSettled(t, r.GetEffect(admitted[0]), events.OutcomeSucceeded)
	testnode.WantSettled(t, r.Submit("r", "more"), events.OutcomeSucceeded)
	testnode.FoldAndCheck(t, testnode.ReadAll(t, r.AttachLog()))
	r.Stop()
	editStreamConfig(r, func(c *jetstream.StreamConfig) {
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
	s := testnode.NewService(t)
	r := testnode.New(t, s)
	r.WriteFile("policy.cedar", testnode.LargeChargePolicy)
	r.WriteFile("effectd.yaml", "limits: {log_bytes: 4MiB}\n")
	editStreamConfig(r, func(c *jetstream.StreamConfig) { c.MaxBytes = 4 << 20 })
	r.Start()
	r.OpenTask("shop", 10_000_000)
	p := r.UserClient("producer")
	for n := 0; ; n++ {
		big := testnode.NewChargeRequest("r", fmt.Sprint(n), 2000)
		big.Payload = events.Raw(`{"account":"a","amount":2000,"note":"` + strings.Repeat("n", 10<<10) + `"}`)
		_, err := p.Submit(t.Context(), wire.SubmitRequest{PrepareRequest: big, Wait: wire.WaitNone})
		if testnode.RefusalCode(err) == wire.CapacityExhausted {
			break
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	_, unblock := s.HoldResponses()
	var admitted, waiting []events.EffectID
	for _, x := range r.ListPending("approver") {
		e, err := r.Approve(x)
		switch {
		case err == nil && e.State != wire.StatePrepared && e.AdmitError == nil:
			admitted = append(admitted, e.EffectID)
		case testnode.RefusalCode(err) == wire.CapacityExhausted:
			waiting = append(waiting, x.EffectID)
		default:
			t.Fatal(err, testnode.FormatEffect(e))
		}
	}
	t.Logf("%d admitted, %d wait", len(admitted), len(waiting))
	if len(waiting) == 0 {
		t.Fatal("every approval fit in the log")
	}
	close(unblock)
	for _, id := range admitted {
		testnode.WantSettled(t, r.AwaitOutcome(id), events.OutcomeSucceeded)
	}
	for _, id := range waiting {
		if e := r.GetEffect(id); e.State != wire.StatePrepared || e.Permit.State != wire.PermitPendingState {
			t.Fatal(testnode.FormatEffect(e))
		}
	}
	if len(r.ListPending("approver")) != len(waiting) {
		t.Error("some pending effects are not listed")
	}
	s.CheckSends(t, len(admitted))
}

// Compression takes effect at the first startup after it is configured, and also applies to a
// recovered log.
func TestCompressionTakesEffectAtStartup(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	r := testnode.New(t, testnode.NewService(t))
	r.WriteFile("effectd.yaml", "compression: s2\n")
	blocks := filepath.Join(r.Dir, "nats", "jetstream", natsserver.LedgerAccount, "streams", wire.LogStream, "msgs")
	r.Start()
	r.OpenTask("shop", 10_000_000)
	p := r.UserClient("producer")
	var group errgroup.Group
	group.SetLimit(32)
	for n := range 300 { // enough to fill more than one 1 MiB storage block
		group.Go(func() error {
			_, err := p.Submit(t.Context(), wire.SubmitRequest{PrepareRequest: testnode.NewChargeRequest("r", fmt.Sprint(n), 5), Wait: wire.WaitTerminal, TimeoutMS: testnode.WaitTimeout.Milliseconds()})
			return err
		})
	}
	if err := group.Wait(); err != nil {
		t.Fatal(err)
	}
	testnode.Eventually(t, "the first block is compressed", func() bool {
		first, err := os.Stat(filepath.Join(blocks, "1.blk"))
		return err == nil && first.Size() < 384<<10
	})
	r.Restart()
	r.Stop()
	all := r.ReadStoredLog()
	testnode.FoldAndCheck(t, all)
	if err := os.RemoveAll(filepath.Join(r.Dir, "nats")); err != nil {
		t.Fatal(err)
	}
	_, err := offline.Recover(t.Context(), offline.RecoverOptions{Options: r.Opts, From: "export", Entries: testnode.NewEntryIterator(all)})
	if err != nil {
		t.Fatal(err)
	}
	editStreamConfig(r, func(c *jetstream.StreamConfig) {
		if c.Compression != jetstream.S2Compression {
			t.Errorf("the recovered log is stored with %v", c.Compression)
		}
	})
}
