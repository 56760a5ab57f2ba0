package cli

import (
	"testing"

	"github.com/effectd/effectd/events/base/hint"
)

func TestValueWithADashIsJoinedToItsFlag(t *testing.T) {
	s := subject{run: "-r", step: "-a b", task: "shop"}
	const want = "effectd get --json --run-id=-r --step='-a b' --task shop --reason TEXT"
	if got := s.addEffect(hint.New("get", "--json")).With("--task %s --reason TEXT", s.task).String(); got != want {
		t.Errorf("hint = %s, want %s", got, want)
	}
}
