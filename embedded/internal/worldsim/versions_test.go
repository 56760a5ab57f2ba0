package worldsim

import (
	"fmt"
	"strings"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/rehearsal"
)

var closedVersionRefused = expect("a request named a closed version")

// followEarlierVersions adds the lines of log format 9 to a later version: the owner accepts the payments that lack its
// business key, and keeps the earlier versions open unless it closes them.
func (w *world) followEarlierVersions(c *operation.Contract, v *version) *operation.Contract {
	if c.Version == 1 || w.node.ledger.State().Format() < 9 {
		return c
	}
	text := strings.Replace(c.Text, "\nunique:\n", fmt.Sprintf("\nunique:\n  since: %d\n", c.Version), 1)
	v.isInFormat9, v.closes = true, len(w.effects)%2 == 0
	if !v.closes {
		text += "also_accept:\n"
		for earlier := range c.Version - 1 {
			text += fmt.Sprintf("  - %d\n", earlier+1)
		}
	}
	return rehearsal.Contract(text)
}

// checkOpenVersion checks that the new step s has no effect if it names a closed version.
func (w *world) checkOpenVersion(s *step) {
	isClosed := false
	for _, later := range w.rules.versions[s.request.Version:] {
		if later.isInFormat9 && !later.isRetired {
			isClosed = later.closes
		}
	}
	if s.request.Version == 0 || !isClosed {
		return
	}
	w.count(closedVersionRefused)
	if len(s.attempts) > 0 {
		w.violate("X6", "%v was accepted under version %d, want it refused as closed", s, s.request.Version)
	}
}
