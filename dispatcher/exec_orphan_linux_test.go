package dispatcher

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/dispatcher/socket/sockettest"
	"github.com/effectd/effectd/events"
)

// fireAbandoningProgram runs a program that writes a request into a lossy link, closes its socket and
// exits with the given code. It returns once the request is stuck.
func fireAbandoningProgram(ctx context.Context, t *testing.T, code int) (*sockettest.Link, <-chan aggregate.Result) {
	t.Helper()
	service, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { service.Close() })
	link := sockettest.StartLink(t, service.Addr().String())
	link.Lose()
	program := filepath.Join(t.TempDir(), "program")
	script := fmt.Sprintf("#!/bin/bash\ndd if=/dev/zero bs=%d count=1 >/dev/tcp/%s\n: >%s.closed\nexit %d\n",
		sockettest.RequestSize, strings.Replace(link.Address, ":", "/", 1), program, code)
	if err := os.WriteFile(program, []byte(script), 0o700); err != nil {
		t.Fatal(err)
	}
	c := rehearsal.Contract(fmt.Sprintf(`name: run
version: 1
input: {type: object}
resource: runs
adapter: {kind: exec, argv: [%q], sha256: %q}
outcomes:
  - {when: response.status == 0, outcome: succeeded}
`, program, events.DigestBytes([]byte(script))))
	payload, _ := operation.ParsePayload([]byte(`{}`))
	shot, err := Exec{Now: time.Now, Owner: "orphantest"}.Render(Send{Contract: c, Payload: payload})
	if err != nil {
		t.Fatal(err)
	}
	result := make(chan aggregate.Result, 1)
	go func() { result <- shot.Fire(ctx, time.Now().Add(time.Minute)) }()
	link.AwaitStuck(1)
	for _, err := os.Stat(program + ".closed"); err != nil; _, err = os.Stat(program + ".closed") {
		time.Sleep(time.Millisecond)
	}
	return link, result
}

// The send of a program lasts as long as the kernel can deliver a request that the program has abandoned.
func TestSendWaitsForAnAbandonedRequest(t *testing.T) {
	link, result := fireAbandoningProgram(t.Context(), t, 28)
	select {
	case r := <-result:
		t.Fatalf("cleanup = %+v, want no result while the request can arrive", r.Evidence.Cleanup)
	case <-time.After(300 * time.Millisecond):
	}
	link.Restore()
	if r := <-result; r.Outcome != events.OutcomeUnknown || !r.Evidence.Cleanup.Over {
		t.Errorf("outcome = %q, cleanup = %+v, want an unknown outcome of a send that is over", r.Outcome, r.Evidence.Cleanup)
	}
}

func TestSendIsNotOverWhileAnAbandonedRequestCanArrive(t *testing.T) {
	// A socket that is stranded for longer than the grace period could affect the tests of other packages.
	defer func(d time.Duration) { orphanGrace = d }(orphanGrace)
	orphanGrace = 0
	ctx, cancel := context.WithCancel(t.Context())
	link, result := fireAbandoningProgram(ctx, t, 28)
	cancel()
	r := <-result
	link.Restore()
	if r.Evidence.Cleanup.Over || !strings.Contains(r.Evidence.Detail, "can still deliver") {
		t.Errorf("cleanup = %+v, detail = %q, want a send that is not over, and the reason", r.Evidence.Cleanup, r.Evidence.Detail)
	}
}

func TestProvenOutcomeDoesNotWaitForSockets(t *testing.T) {
	link, result := fireAbandoningProgram(t.Context(), t, 0)
	r := <-result
	link.Restore()
	if r.Outcome != events.OutcomeSucceeded || !r.Evidence.Cleanup.Over {
		t.Errorf("outcome = %q, cleanup = %+v, want a success that is over", r.Outcome, r.Evidence.Cleanup)
	}
}
