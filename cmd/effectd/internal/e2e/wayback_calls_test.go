package e2e

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// Version 0.10.0 verifies a log in which a call is claimed in its admission's entry, and takes that call over.
func TestRelease10TakesOverAFusedCall(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	l := newFormat8Cluster(t)
	dir := l.dir
	writeFileInDir(t, filepath.Join(dir, "operations"), "job.yaml", "name: job\nversion: 1\npayload: plain\ntimeout: 1h\nadapter: {kind: caller}\n")
	connect := func() *client.Client {
		c, err := client.Open(t.Context(), client.Config{Data: dir, User: "producer"})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(c.Close)
		return c
	}
	node := l.serve(testkit.Effectd(t))
	effectd(t, "task", "open", "default", "--holder", "producer", "--data", dir).want(t, 0)
	producer, request := connect(), wire.BeginRequest{Operation: "job", Payload: events.Raw("{}"), Claim: strings.Repeat("a", 64)}
	// A call that overtakes the dispatcher's consumer is claimed in an entry of its own.
	keys := 0
	eventually(t, "a call is claimed in its admission's entry", func() bool {
		keys++
		request.Key = fmt.Sprint(keys)
		call, err := producer.Begin(t.Context(), request)
		if err != nil || !call.Granted {
			t.Fatalf("begin = %+v, %v, want a grant", call, err)
		}
		return call.Position.Seq == call.Receipt.DurablePosition.Seq
	})
	stopNode(t, node)

	l.verifyWithRelease().want(t, 0)
	l.runOnServer(l.release, "rebuild").want(t, 0)
	l.serve(l.release)
	producer = connect()
	rival := request
	rival.Claim = strings.Repeat("b", 64)
	if call, err := producer.Begin(t.Context(), rival); err != nil || call.Granted {
		t.Errorf("begin with another secret = %+v, %v, want no grant", call, err)
	}
	call, err := producer.Begin(t.Context(), request)
	if err != nil || !call.Granted {
		t.Fatalf("the repeat = %+v, %v, want a grant", call, err)
	}
	call, err = client.Call[wire.FinishRequest, wire.Effect](t.Context(), producer, wire.EffectFinish,
		wire.FinishRequest{EffectID: call.EffectID, Claim: request.Claim, Outcome: events.OutcomeSucceeded})
	if err != nil || call.Advice != wire.AdviceDone {
		t.Errorf("finish = %+v, %v, want the call done", call, err)
	}
}
