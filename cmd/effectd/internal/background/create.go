package background

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/effectd/effectd/embedded/child"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events/base/atomicfile"
)

// Create creates a ledger for an agent's tools. A child process does the work, so that a long-lived
// caller does not keep the memory of a NATS server.
func Create(ctx context.Context, dir string) (*home.Home, error) {
	program, err := ownProgram()
	if err := errors.Join(err, atomicfile.MkdirAll(dir, 0o700)); err != nil {
		return nil, err
	}
	if err := chooseConsole(dir); err != nil {
		return nil, err
	}
	cmd := exec.CommandContext(ctx, program, "init", "--for-tools", "--data", dir)
	cmd.Env = child.Environ()
	if out, err := cmd.CombinedOutput(); err != nil {
		return nil, fmt.Errorf("create the ledger (%w): %s", err, bytes.TrimSpace(out))
	}
	return home.Open(dir, "")
}

// AllowLargestRecords edits the settings of a new ledger, because tools take whole files as arguments.
func AllowLargestRecords(dir string) error {
	settings := filepath.Join(dir, "effectd.yaml")
	text, err := os.ReadFile(settings)
	if err != nil {
		return err
	}
	return atomicfile.Write(settings, bytes.Replace(text, []byte("\nlimits:\n"), []byte("\nlimits:\n  record_bytes: 256KiB\n"), 1), 0o600)
}
