package rulesync

import (
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events/wire"
)

func TestOnlyAnOwnersActiveOperationNeedsAFile(t *testing.T) {
	registered := []*aggregate.Operation{
		{Contract: &operation.Contract{Name: wire.GuardOperation, Version: 1}},
		{Contract: &operation.Contract{Name: wire.GuardAllowedOperation, Version: 1}},
		{Contract: &operation.Contract{Name: "wrapped", Version: 1, Wrapped: &operation.Wrapped{}}},
		{Contract: &operation.Contract{Name: "retired", Version: 1}, Retired: true},
		{Contract: &operation.Contract{Name: "retiring", Version: 1}},
		{Contract: &operation.Contract{Name: "deleted", Version: 1}},
	}
	got := CompareVersions(nil, []home.Retired{{Operation: "retiring", Version: 1}}, registered).Unapplied()
	if want := describeMissing("deleted", []int64{1}); len(got) != 1 || got[0] != want {
		t.Errorf("unapplied = %q, want only %q", got, want)
	}
}
