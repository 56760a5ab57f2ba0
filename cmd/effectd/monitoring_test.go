package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/effectd/effectd/events/tiertest"
)

// promtool accepts the generated rules, and the alerts fire when expected.
func TestAlertRulesAreValidAndFireWhenExpected(t *testing.T) {
	tiertest.Soak(t)
	t.Parallel()
	promtool, err := exec.LookPath("promtool")
	skipUnless(t, err == nil, "promtool")
	dir := t.TempDir()
	effectd(t, "monitoring", "--out", dir).want(t, 0)
	cases, err := os.ReadFile("testdata/alerts_test.yaml")
	if err == nil {
		err = os.WriteFile(filepath.Join(dir, "cases.yaml"), cases, 0o600)
	}
	if err == nil {
		err = os.Rename(filepath.Join(dir, "effectd-alerts.yaml"), filepath.Join(dir, "alerts.yaml"))
	}
	if err != nil {
		t.Fatal(err)
	}
	for _, args := range [][]string{{"check", "rules", "--lint-fatal", "alerts.yaml"}, {"test", "rules", "cases.yaml"}} {
		command := exec.Command(promtool, args...)
		command.Dir = dir
		if out, err := command.CombinedOutput(); err != nil {
			t.Errorf("promtool %v: %v\n%s", args, err, out)
		}
	}
}
