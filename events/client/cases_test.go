package client_test

import (
	"slices"
	"testing"
	"time"

	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/client/internal/casetest"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

const casesFile = "testdata/cases/cases.json"

// TestConformanceCases runs the conformance cases that all of the client libraries share. It uses a
// fake clock.
func TestConformanceCases(t *testing.T) {
	for _, c := range casetest.Load(t, casesFile) {
		t.Run(c.Name, func(t *testing.T) {
			tiertest.Bubble(t, func(t *testing.T) {
				s := casetest.NewLedger(t, c)
				s.Run(client.NewFakeClient(time.Duration(c.NobodyForMS)*time.Millisecond, s.HandleRequest))
			})
		})
	}
}

func TestConformanceCasesCoverEveryAdvice(t *testing.T) {
	for _, advice := range wire.AllAdvice() {
		if !slices.ContainsFunc(casetest.Load(t, casesFile), func(c casetest.Case) bool { return c.Result["advice"] == string(advice) }) {
			t.Errorf("no case expects the advice %q, want one", advice)
		}
	}
}
