package main

import (
	"strings"
	"testing"
)

// The systemd unit must not set `RestrictNamespaces=`. With that setting, systemd blocks the clone3
// system call, which a node needs in order to start a program in a delegated cgroup.
func TestUnitAllowsDelegation(t *testing.T) {
	t.Parallel()
	unit := string(readFile(t, ".", "effectd.service"))
	if !strings.Contains(unit, "\nDelegate=yes\n") || strings.Contains(unit, "\nRestrictNamespaces=") {
		t.Error("want Delegate=yes without RestrictNamespaces=")
	}
}

// Service startup has no timeout, so the package's postinstall script must not wait for the service
// to start.
func TestPostinstallDoesNotWait(t *testing.T) {
	t.Parallel()
	for line := range strings.Lines(string(readFile(t, ".", "postinstall"))) {
		if strings.Contains(line, "systemctl") && strings.Contains(line, "start") && !strings.Contains(line, "--no-block") {
			t.Error(line)
		}
	}
}
