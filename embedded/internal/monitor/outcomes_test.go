package monitor_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// checkProblem checks that exactly one problem is reported and contains text. If text is empty, it
// checks that there are no problems.
func checkProblem(t *testing.T, got []monitor.Problem, text string) {
	t.Helper()
	if text == "" && len(got) > 0 || text != "" && (len(got) != 1 || !strings.Contains(got[0].Message, text)) {
		t.Errorf("got problems %+v, want %q", got, text)
	}
}

func TestProblemIsReportedAfterItsGracePeriod(t *testing.T) {
	tiertest.Bubble(t, func(t *testing.T) {
		var p monitor.Problems
		p.Raise(monitor.Problem{Check: "a", Message: "first", After: time.Minute})
		checkProblem(t, p.Current(), "")
		time.Sleep(time.Minute)
		p.Raise(monitor.Problem{Check: "a", Message: "second", After: time.Minute})
		checkProblem(t, p.Current(), "second")
		p.Clear("a")
		checkProblem(t, p.Current(), "")
	})
}

func TestFailedAndHangingAppendsAreReported(t *testing.T) {
	tiertest.Bubble(t, func(t *testing.T) {
		var a monitor.Appends
		a.Begin()
		checkProblem(t, a.Problems(6), "")
		time.Sleep(6 * time.Second)
		checkProblem(t, a.Problems(6), "waiting for an acknowledgement for 6s")
		a.End(7, errors.New("an unlisted cause"))
		checkProblem(t, a.Problems(6), "an unlisted cause")
		checkProblem(t, a.Problems(7), "")
		a.End(7, nil)
		checkProblem(t, a.Problems(6), "")
	})
}

func TestRefusalsAreReportedAsProblems(t *testing.T) {
	tiertest.Bubble(t, func(t *testing.T) {
		var r monitor.Refusals
		refuse := func(code wire.Code, times int) {
			for range times {
				r.Replied(wire.EffectGet, wire.NewError(code, "an unlisted cause"))
			}
		}
		refuse(wire.UnknownEffect, 10)
		refuse(wire.LedgerUnavailable, 2)
		checkProblem(t, r.Problems(), "")
		refuse(wire.CommitUnknown, 1)
		r.Replied(wire.LedgerStatus, nil)
		checkProblem(t, r.Problems(), "an unlisted cause")
		r.Replied(wire.EffectGet, nil)
		checkProblem(t, r.Problems(), "")

		full := wire.NewError(wire.CapacityExhausted, "no space for payloads")
		r.Full("charge", full)
		r.Accepted("email")
		checkProblem(t, r.Problems(), "no space for payloads")
		r.Accepted("charge")
		checkProblem(t, r.Problems(), "")

		r.Explain()
		r.Full("charge", full)
		checkProblem(t, r.Problems(), "")
		time.Sleep(time.Minute)
		r.Full("charge", full)
		checkProblem(t, r.Problems(), "capacity_exhausted")
		time.Sleep(5 * time.Minute)
		checkProblem(t, r.Problems(), "")
	})
}

func TestReplicasReportsLaggingServer(t *testing.T) {
	tiertest.Bubble(t, func(t *testing.T) {
		var r monitor.Replicas
		observe := func(last uint64, c jetstream.PeerInfo) []monitor.Problem {
			time.Sleep(10 * time.Second)
			c.Name = "c"
			info := &jetstream.StreamInfo{Config: jetstream.StreamConfig{Replicas: 3}, State: jetstream.StreamState{LastSeq: last},
				Cluster: &jetstream.ClusterInfo{Leader: "a", Replicas: []*jetstream.PeerInfo{{Name: "b", Current: true}, &c}}}
			if p, found := r.Observe(info); found {
				return []monitor.Problem{p}
			}
			return nil
		}
		// A busy follower that lags slightly is not a problem.
		for last := uint64(100); last <= 500; last += 100 {
			checkProblem(t, observe(last, jetstream.PeerInfo{Lag: 3}), "")
		}
		checkProblem(t, observe(600, jetstream.PeerInfo{Lag: 103}), "")
		checkProblem(t, observe(700, jetstream.PeerInfo{Lag: 203, Active: time.Second}), "2 of 3 log replicas are up to date: the NATS server c has not caught up")
		checkProblem(t, observe(700, jetstream.PeerInfo{Lag: 700}), "server c is offline")
		checkProblem(t, observe(700, jetstream.PeerInfo{Current: true}), "")
		checkProblem(t, observe(700, jetstream.PeerInfo{Offline: true}), "server c is offline")
		checkProblem(t, observe(700, jetstream.PeerInfo{Active: time.Minute}), "server c is offline")
	})
}

func TestCountersStartAtZero(t *testing.T) {
	got := newMonitoredLedger(t).scrape()
	for _, series := range []string{
		`effectd_unknown_total{operation="charge",reason="timeout"}`,
		`effectd_settled_total{operation="charge",outcome="failed",reason="classified"}`,
		`effectd_refused_total{code="capacity_exhausted"}`,
	} {
		if got[series] != "0" {
			t.Errorf("%s is %q, want 0", series, got[series])
		}
	}
}
