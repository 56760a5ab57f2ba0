package events

import "testing"

// Types that were comparable in version 0.1.0 must stay comparable, or code written for that
// version would not compile.
func TestEventDataTypesRemainComparable(t *testing.T) {
	checkComparable[Acknowledged](t)
	checkComparable[Context](t)
	checkComparable[Dispatched](t)
	checkComparable[LedgerOpened](t)
	checkComparable[LedgerRecovered](t)
	checkComparable[OperationRegistered](t)
	checkComparable[OperationRetired](t)
	checkComparable[PolicyChanged](t)
	checkComparable[Previewed](t)
	checkComparable[Receipt](t)
	checkComparable[ReconcileEnded](t)
	checkComparable[ReconcileStarted](t)
	checkComparable[Refused](t)
	checkComparable[RunCancelled](t)
	checkComparable[RunFinished](t)
	checkComparable[TaskClosed](t)
	checkComparable[Unknown](t)
}

func checkComparable[T comparable](t *testing.T) {
	t.Helper()
	var a, b T
	if a != b {
		t.Errorf("%T: zero values are not equal", a)
	}
}
