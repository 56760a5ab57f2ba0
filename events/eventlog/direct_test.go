package eventlog

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
)

// A frozen replica receives some direct gets, and answers them late or never.
func TestFetchAsksAgainIfAReplicaIsSilent(t *testing.T) {
	url := startServer(t, t.TempDir()).ClientURL()
	s := createLog(t, url, Config{LedgerID: testLedgerID, AckWait: time.Minute})
	entries := newTestEntries(3, "a", 0)
	appendAll(t, s, entries)

	// The relay holds the first request, and passes it on just before the second.
	relay, realAPI := connect(t, url).Conn(), s.api
	var held atomic.Pointer[nats.Msg]
	_, err := relay.Subscribe("relay.>", func(m *nats.Msg) {
		if held.CompareAndSwap(nil, m) {
			return
		}
		for _, request := range []*nats.Msg{held.Load(), m} {
			relay.PublishRequest(realAPI+m.Subject[len("relay."):], request.Reply, request.Data)
		}
	})
	if err != nil || relay.Flush() != nil {
		t.Fatalf("cannot start the relay: %v", err)
	}
	s.api, s.initial.Replicas, s.cfg.AckWait = "relay.", 3, 4*time.Second
	msgs, err := s.fetch(testContext(t), 1, 10)
	if err != nil || len(msgs) != len(entries) {
		t.Fatalf("fetch = %d messages, %v; want %d", len(msgs), err, len(entries))
	}
}
