package cli

import "testing"

func TestValueWithADashIsJoinedToItsFlag(t *testing.T) {
	p := Placeholders{}
	p.set("RUN", "-r")
	p.set("STEP", "-a b")
	p.set("TASK", "shop")
	p["EFFECT"] = p.Expand("--run-id RUN --step STEP")
	const want = "effectd get --json --run-id=-r --step='-a b' --task shop --reason TEXT"
	if got := p.Expand("effectd get --json EFFECT --task TASK --reason TEXT"); got != want {
		t.Errorf("hint = %s, want %s", got, want)
	}
}
