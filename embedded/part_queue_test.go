package embedded

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

// A request that is published to the queue becomes an effect, and the queue reports its status.
// Only operators and auditors are allowed to list the requests that were denied.
func TestQueuedRequestBecomesEffect(t *testing.T) {
	t.Parallel()
	s, _ := startLeader(t, initLedgerDir(t))
	admitNotes(t, s, 0)
	q := s.queue
	producer, err := client.Dial(s.connections.URL, filepath.Join(s.dir.Home.KeysDir(), "producer.nk"), "main", "producer")
	if err != nil {
		t.Fatal(err)
	}
	defer producer.Close()
	request := wire.SubmitRequest{PrepareRequest: wire.PrepareRequest{TaskID: "t", Operation: "note", Payload: events.Raw("{}"), SealedContext: rehearsal.Sealed("run", "queued")}}
	if _, err := producer.Queue(t.Context(), request); err != nil {
		t.Fatal(err)
	}
	if now := q.Status(t.Context()); !now.Serving || now.Waiting != 1 {
		t.Fatalf("status before processing = %+v", now)
	}
	s.life.spawn(t.Context(), q.Run)
	if !wait.Until(t.Context(), time.Minute, 5*time.Millisecond, func() bool { now := q.Status(t.Context()); return now.Serving && now.Waiting == 0 }) {
		t.Fatal("the request was not processed")
	}
	if e := s.ledger.State().EffectCount(); e != 1 {
		t.Errorf("one request created %d effects", e)
	}

	ask := func(who events.Principal) wire.Code {
		_, refusal := q.ListDenials(t.Context(), endpoint.Request{Caller: endpoint.Caller{Tenant: "main", Principal: who}})
		if refusal != nil {
			return refusal.Code
		}
		return ""
	}
	for who, want := range map[events.Principal]wire.Code{"operator": "", "auditor": "", "producer": wire.Forbidden, "approver": wire.Forbidden, "nobody": wire.Forbidden} {
		if got := ask(who); got != want {
			t.Errorf("%s reads the denials: %q, want %q", who, got, want)
		}
	}
	s.ledger.Distrust("test")
	if now := q.Status(t.Context()); now.Serving || !strings.Contains(now.Reason, "not trusted") {
		t.Errorf("status of a distrusted queue = %+v", now)
	}
}
