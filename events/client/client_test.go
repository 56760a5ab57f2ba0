package client

import (
	"testing"
	"time"

	"github.com/effectd/effectd/events/wire"
)

func TestDefaultTimeoutIncludesWaitTime(t *testing.T) {
	for req, want := range map[any]time.Duration{
		wire.GetRequest{TimeoutMS: 60_000}:       Patience + time.Minute,
		wire.ReconcileRequest{DeadlineMS: 1000}:  Patience + time.Second,
		wire.EmptyRequest{}:                      Patience,
		wire.GetRequest{TimeoutMS: wire.MaxMS}:   Patience + time.Duration(wire.MaxMS/2)*time.Millisecond,
		wire.ReconcileRequest{DeadlineMS: -1000}: Patience + time.Duration(wire.MaxMS/2)*time.Millisecond,
	} {
		if got := defaultTimeout(req); got != want {
			t.Errorf("%+v: %v, want %v", req, got, want)
		}
	}
}
