package main

import (
	"testing"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
)

func TestPolicyPageExamplesAreValid(t *testing.T) {
	t.Parallel()
	examples := extractCodeBlocks(readDocPage(t, "policy.md"), "cedar")
	if len(examples) == 0 {
		t.Fatal("the page has no examples")
	}
	operations := []policy.Operation{{Name: "charge", Units: []events.Unit{"usd_cents"}}}
	for _, example := range examples {
		if _, err := policy.Parse([]byte(example), operations); err != nil {
			t.Errorf("%v:\n%s", err, example)
		}
	}
}
