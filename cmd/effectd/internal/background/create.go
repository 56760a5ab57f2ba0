package background

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"

	"github.com/effectd/effectd/embedded/child"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events/atomicfile"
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
	cmd := exec.CommandContext(ctx, program, "init", "--data", dir)
	cmd.Env = child.Environ()
	if out, err := cmd.CombinedOutput(); err != nil {
		return nil, fmt.Errorf("create the ledger (%w): %s", err, bytes.TrimSpace(out))
	}
	h, err := home.Open(dir, "")
	if err != nil {
		return nil, err
	}
	// Tools take whole files as arguments, so allow the largest records.
	const limits, largest = "\nlimits:\n", "\nlimits:\n  record_bytes: 256KiB\n"
	text, err := os.ReadFile(h.ConfigFile())
	if err != nil || bytes.Contains(text, []byte(largest)) {
		return h, err
	}
	return h, atomicfile.Write(h.ConfigFile(), bytes.Replace(text, []byte(limits), []byte(largest), 1), 0o600)
}
