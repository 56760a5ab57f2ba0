package api

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

// A sizedLog has entries of the given sizes. Each read takes `delay`.
type sizedLog struct {
	eventlog.Log
	sizes []int
	delay time.Duration
}

func (l sizedLog) Last(context.Context) (uint64, error) { return uint64(len(l.sizes)), nil }

func (l sizedLog) Read(_ context.Context, from uint64, limit int) (entries []events.Stored, _ error) {
	time.Sleep(l.delay)
	for i := int(from) - 1; i < len(l.sizes) && len(entries) < limit; i++ {
		entries = append(entries, events.Stored{Body: fmt.Appendf(nil, `"\u0061%s"`, strings.Repeat("a", l.sizes[i]-8))})
	}
	return entries, nil
}

// newTestLogServer returns the server of a node that has seen `seen` entries, and on which every
// user is an auditor.
func newTestLogServer(log sizedLog, seen uint64) *logServer {
	return &logServer{
		lastSeen: func() uint64 { return seen },
		user: func(events.Actor) (events.User, bool) {
			return events.User{Tenant: "main", Role: events.RoleAuditor}, true
		},
		distrusted: func() string { return "" },
		catchUp:    func(context.Context) *wire.Error { return nil },
		open:       func(context.Context) (eventlog.Log, error) { return log, nil },
	}
}

func requestLogPage(ctx context.Context, s *logServer, who events.Principal, body string) (*wire.LogPage, wire.Code) {
	reply, refusal := s.serve(ctx, endpoint.Request{Caller: endpoint.Caller{Principal: who}, Body: []byte(body)})
	if refusal != nil {
		return nil, refusal.Code
	}
	return reply.(*wire.LogPage), ""
}

func TestLogPagesAreBounded(t *testing.T) {
	log := sizedLog{sizes: []int{200 << 10, 200 << 10, 200 << 10, 2<<20 - 64}}
	for range 600 {
		log.sizes = append(log.sizes, 10)
	}
	s := newTestLogServer(log, 0)
	for request, want := range map[string]int{`{"from":1}`: 2, `{"from":3}`: 1, `{"from":4}`: 1, `{"from":5}`: 100, `{"from":5,"limit":7}`: 7,
		`{"from":5,"limit":9007199254740991}`: 500, `{"from":604}`: 1, `{"from":605}`: 0, `{"from":9007199254740991}`: 0} {
		page, code := requestLogPage(t.Context(), s, "a", request)
		if code != "" || len(page.Items) != want {
			t.Fatalf("%s was refused with %q or has the wrong length, want %d entries", request, code, want)
		}
		body, err := endpoint.EncodeReply(nil, page)
		if err != nil || len(body) > 2<<20 || bytes.Count(body, []byte(`\u0061`)) != want {
			t.Errorf("%s: the reply has %d bytes, %v; want one message with the entries' own bytes", request, len(body), err)
		}
	}
	for _, request := range []string{`{}`, `{"from":0}`, `{"from":-1}`, `{"from":"1"}`, `{"from":1,"limit":-1}`} {
		if _, code := requestLogPage(t.Context(), s, "a", request); code != wire.InvalidRequest {
			t.Errorf("%s: code = %q, want invalid_request", request, code)
		}
	}
}

func TestLogReadNeverEndsEarly(t *testing.T) {
	log := sizedLog{sizes: []int{10, 10, 10}}
	distrusting, lagging := newTestLogServer(log, 3), newTestLogServer(log, 1)
	distrusting.distrusted = func() string { return "the anchor is ahead of the log" }
	lagging.catchUp = func(context.Context) *wire.Error { return wire.NewError(wire.LedgerUnavailable, "") }
	for name, c := range map[string]struct {
		server *logServer
		from   int
		want   wire.Code
	}{
		"the stream lacks an entry that the node has seen": {newTestLogServer(log, 5), 4, wire.LedgerUnavailable},
		"the stream ends before the node's last entry":     {newTestLogServer(log, 5), 6, wire.LedgerUnavailable},
		"the log is not trusted":                           {distrusting, 4, wire.LedgerUntrusted},
		"the node cannot catch up":                         {lagging, 2, wire.LedgerUnavailable},
	} {
		if _, code := requestLogPage(t.Context(), c.server, "a", fmt.Sprintf(`{"from":%d}`, c.from)); code != c.want {
			t.Errorf("%s: code = %q, want %s", name, code, c.want)
		}
	}
}

func TestGreedyLogReaderDelaysOnlyItself(t *testing.T) {
	tiertest.Bubble(t, func(t *testing.T) {
		const delay = 10 * time.Millisecond
		s, began := newTestLogServer(sizedLog{sizes: []int{10}, delay: delay}, 1), time.Now()
		var greedy sync.WaitGroup
		for range maxQueuedLogReads {
			greedy.Go(func() {
				if _, code := requestLogPage(t.Context(), s, "greedy", `{"from":1}`); code != "" {
					t.Errorf("a queued request was refused with %s, want a page", code)
				}
			})
		}
		synctest.Wait()
		if _, code := requestLogPage(t.Context(), s, "greedy", `{"from":1}`); code != wire.QuotaExceeded {
			t.Errorf("one more request: code = %q, want quota_exceeded", code)
		}
		if _, code := requestLogPage(t.Context(), s, "other", `{"from":1}`); code != "" || time.Since(began) != delay {
			t.Errorf("another auditor got code %q after %v, want a page after %v", code, time.Since(began), delay)
		}
		greedy.Wait()
		if want := (2*maxQueuedLogReads - 1) * delay; time.Since(began) != want {
			t.Errorf("the queue took %v, want %v with a pause after each read", time.Since(began), want)
		}
	})
}
