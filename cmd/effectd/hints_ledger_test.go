package main

import (
	"strings"
	"testing"

	"github.com/effectd/effectd/events/wire"
)

// A step that was refused as a duplicate stays refused after the earlier effect has released the
// key. No interface may then claim that the action was requested or performed.
func TestRepeatedRefusalIsReportedAsStored(t *testing.T) {
	t.Parallel()
	do, _ := startLedgerWithScriptedService(t, retryableChargeContract+`unique: {key: "${payload.account}"}`, 500)
	do(buildSubmitArgsForStep("first", "a", "--wait", "terminal")...).want(t, 3)
	if r := do(buildSubmitArgsForStep("second", "a")...).want(t, 1).wantStderr(t, "duplicate_effect"); strings.Contains(r.err, "stored") {
		t.Errorf("first refusal = %q, want no mention of a stored refusal", r.err)
	}
	do("settle", "--run-id", "first", "--step", "first", "--outcome", "no_effect", "--source", "bank", "--reference", "statement", "--yes").want(t, 0)

	r := do(buildSubmitArgsForStep("second", "a")...).want(t, 1).wantStderr(t, "stored refusal", "held its business key at the time")
	if strings.Contains(r.err, "already requested") || strings.Count(r.err, "stored refusal") != 1 {
		t.Errorf("repeated refusal = %q, want the stored refusal once, and no claim that the action was requested", r.err)
	}
	prepare := append([]string{"prepare"}, buildSubmitArgsForStep("second", "a")[1:]...)
	do(prepare...).wantStderr(t, "stored refusal", "held its business key at the time")
}

// Once the replacement of an unknown effect has been sent, a resubmission would perform the action
// twice, so no hint suggests one.
func TestHintsSuggestResubmissionOnlyIfLedgerAllowsIt(t *testing.T) {
	t.Parallel()
	const method = "resubmit_same_key"
	contract := retryableChargeContract + "reconcile: {resubmit_same_key: true}\n" + `unique: {key: "${payload.account}", duplicate: approval}`
	do, _ := startLedgerWithScriptedService(t, contract, 500, 200)
	do(buildSubmitArgsForStep("first", "a", "--wait", "terminal")...).want(t, 3).wantStderr(t, method)
	second := decodeJSON[wire.Effect](t, do(buildSubmitArgsForStep("second", "a", "--wait", "none", "--json")...).want(t, 0))
	do("approve", string(second.EffectID), "--yes").want(t, 0)
	do(buildSubmitArgsForStep("second", "a", "--wait", "terminal")...).want(t, 0)

	first := []string{"--run-id", "first", "--step", "first"}
	for _, command := range [][]string{
		append([]string{"get"}, first...), append([]string{"history"}, first...), append([]string{"reconcile"}, first...),
		append([]string{"reconcile", "--method", method}, first...), {"list"}, {"reconcile", "--all"}, buildSubmitArgsForStep("first", "a"),
	} {
		if r := do(command...).wantStderr(t, "may have happened"); strings.Contains(r.err, "--method "+method) {
			t.Errorf("%v: hint = %q, want no resubmission", command, r.err)
		}
	}
}
