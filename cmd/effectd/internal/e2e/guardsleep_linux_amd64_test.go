package e2e

import (
	"errors"
	"os/exec"
	"testing"
	"time"

	"github.com/effectd/effectd/events/testkit/tiertest"
)

func TestGuardConfirmsOnlyAHarmlessSleep(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	p := newGuardedProject(t)
	p.start(t, "--allow", "*").call("put", "first", "0", "Done")
	p.run(t, "stop")

	var clocks []*wallClock
	p.launch = func(cmd *exec.Cmd) error {
		clock, err := startWithClock(cmd)
		if errors.Is(err, errCannotSetClock) {
			t.Skip(err)
		}
		clocks = append(clocks, clock)
		return err
	}
	setClocks := func(offset time.Duration) {
		for _, clock := range clocks {
			if err := clock.setOffset(offset); err != nil {
				t.Fatal(err)
			}
		}
	}
	startWithLauncher(t, exec.Command(testProgram(), "serve", "--data", p.data, "--listen", "127.0.0.1:0", "--json"), "", p.launch)
	p.env = []string{"WSL_DISTRO_NAME=test"}
	s := p.start(t, "--allow", "*")
	s.call("put", "awake", "1", "Done")

	for _, offset := range []time.Duration{-time.Hour, 1000 * time.Hour} {
		setClocks(offset)
		s.call("put", "wake", "2", "Not performed", "confirm-clock --data")
	}
	setClocks(8 * time.Hour)
	s.call("put", "wake", "2", "Done")

	s.call("fail", "error", "3", "may have changed something")
	setClocks(48 * time.Hour)
	s.call("fail", "error again", "3", "Not performed", "unknown call")
	p.wantPerformed(t, "3", 1)
	p.run(t, "ledger", "confirm-clock")
	s.call("put", "confirmed", "4", "Done")
}
