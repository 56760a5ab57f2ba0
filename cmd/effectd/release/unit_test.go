package main

import (
	"strings"
	"testing"
)

// systemd blocks clone3 if any namespace is restricted, and a node needs clone3 to start a program
// in a delegated control group.
func TestUnitAllowsDelegation(t *testing.T) {
	t.Parallel()
	unit := string(read(t, ".", "effectd.service"))
	if !strings.Contains(unit, "\nDelegate=yes\n") || strings.Contains(unit, "\nRestrictNamespaces=") {
		t.Error("want Delegate=yes without RestrictNamespaces=")
	}
}

// Service startup has no timeout, so the package's postinstall script must not wait for the service
// to start.
func TestPostinstallDoesNotWait(t *testing.T) {
	t.Parallel()
	for line := range strings.Lines(string(read(t, ".", "postinstall"))) {
		if strings.Contains(line, "systemctl") && strings.Contains(line, "start") && !strings.Contains(line, "--no-block") {
			t.Error(line)
		}
	}
}
