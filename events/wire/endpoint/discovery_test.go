package endpoint

import (
	"context"
	"encoding/json"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go/micro"

	"github.com/effectd/effectd/events/wire"
)

func discover[T any](t *testing.T, f fixture, subject string) (reply T) {
	t.Helper()
	m, err := f.client.Request(subject, nil, testTimeout)
	if err == nil {
		err = json.Unmarshal(m.Data, &reply)
	}
	if err != nil {
		t.Fatalf("%s: %v", subject, err)
	}
	return reply
}

// The statistics have every error and the time until each reply, although the requests run
// concurrently (invariant N5).
func TestStatisticsCoverRequestsUntilTheirReplies(t *testing.T) {
	const work = 20 * time.Millisecond
	bodies := []string{"served", "served", "refused", "refused", "too large", "panic"}
	f := newFixture(t)
	var arrived, answered sync.WaitGroup
	arrived.Add(len(bodies))
	f.addHandler(t, func(_ context.Context, r Request) (any, *wire.Error) {
		arrived.Done()
		arrived.Wait() // all requests are in flight at once
		time.Sleep(work)
		switch string(r.Body) {
		case "refused":
			return nil, wire.NewError(wire.UnknownEffect, "a private message")
		case "too large":
			return strings.Repeat("x", 5000), nil
		case "panic":
			panic("in a test")
		}
		return struct{}{}, nil
	})
	for _, body := range bodies {
		answered.Go(func() {
			discover[micro.Stats](t, f, "$SRV.STATS")
			if _, err := f.client.Request(effectGetSubject, []byte(body), testTimeout); err != nil {
				t.Errorf("%s: %v", body, err)
			}
		})
	}
	answered.Wait()
	got := discover[micro.Stats](t, f, "$SRV.STATS.effectd").Endpoints[0]
	if got.NumRequests != 6 || got.NumErrors != 4 {
		t.Errorf("%d requests and %d errors, want 6 and 4", got.NumRequests, got.NumErrors)
	}
	if got.AverageProcessingTime < work || got.AverageProcessingTime != got.ProcessingTime/6 {
		t.Errorf("time = %v, average = %v; want a sixth of it, and at least %v", got.ProcessingTime, got.AverageProcessingTime, work)
	}
	if got.LastError == "" || strings.Contains(got.LastError, " ") {
		t.Errorf("last error = %q, want only codes", got.LastError)
	}
}

// standby leaves every request to another service.
type standby struct{ heard chan struct{} }

func (s standby) Hear(string, wire.Verb, func(*wire.Error)) { s.heard <- struct{}{} }
func (standby) Answered(string)                             {}

// Every node receives every request, and `nats micro stats` adds up their counts (invariant N5).
func TestStatisticsOmitRequestsThatAnotherServiceAnswers(t *testing.T) {
	f, s := newFixture(t), standby{make(chan struct{}, 1)}
	f.Share(s)
	f.addHandler(t, nil)
	if err := f.client.PublishRequest(effectGetSubject, f.client.NewInbox(), nil); err != nil {
		t.Fatal(err)
	}
	<-s.heard
	if got := discover[micro.Stats](t, f, "$SRV.STATS").Endpoints[0]; got.NumRequests != 0 || got.QueueGroup != "" {
		t.Errorf("statistics = %+v, want no request and no queue group", got)
	}
}

func TestDiscoveryAnswersOnEverySubject(t *testing.T) {
	f := newFixture(t)
	f.addHandler(t, nil)
	id := discover[micro.Ping](t, f, "$SRV.PING").ID
	for verb, kind := range map[string]string{"PING": micro.PingResponseType, "INFO": micro.InfoResponseType, "STATS": micro.StatsResponseType} {
		for _, scope := range []string{"", ".effectd", ".effectd." + id} {
			subject := "$SRV." + verb + scope
			if got := discover[micro.Ping](t, f, subject); got.Type != kind || got.ID != id || got.Name != "effectd" {
				t.Errorf("%s = %+v, want a %s of effectd %s", subject, got, kind, id)
			}
		}
	}
}
