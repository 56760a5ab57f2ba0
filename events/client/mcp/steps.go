package mcp

import (
	"context"
	"fmt"
	"strings"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// maxListed is the number of effects that effect_status reads for its list.
const maxListed = 50

// steps lists the latest steps of the run, each by its latest attempt.
func (s *Server) steps(ctx context.Context) (*sdk.CallToolResult, error) {
	effects, more, err := s.latest(ctx, s.cfg.Run)
	if err != nil {
		return readFailure(err)
	}
	list := Result{Steps: []Result{}, Next: "To continue a step, use its name. For its details, call effect_status with that name."}
	lines := []string{"The latest steps of this run, newest first:"}
	seen := map[events.CausalID]bool{}
	for i := range effects {
		x := &effects[i]
		if x.Result = nil; seen[stepOf(x)] {
			continue
		}
		seen[stepOf(x)] = true
		r := describe(x)
		list.Steps, lines = append(list.Steps, r), append(lines, fmt.Sprintf("- step %q: %s", r.Step, r.summary))
	}
	switch {
	case more:
		lines = append(lines, "There may be older steps, which are not listed.")
	case len(list.Steps) == 0:
		lines = []string{"The ledger lists no steps for this run."}
	}
	list.summary = strings.Join(lines, "\n")
	return list.toolResult()
}

// latest returns the principal's newest effects, in one run or, if run is empty, in all.
func (s *Server) latest(ctx context.Context, run events.RunID) (effects []wire.Effect, more bool, err error) {
	page, err := s.cfg.Client.List(ctx, wire.ListRequest{EffectFilter: wire.EffectFilter{RunID: run}, Limit: maxListed})
	return page.Items, page.Cursor != "", err
}

// warnOfNewRun logs a warning if the server starts a new default run for a principal who has used
// another run. A step that was finished in that run would be done again in the new one.
func (s *Server) warnOfNewRun(ctx context.Context) error {
	own, _, err := s.latest(ctx, s.cfg.Run)
	if err != nil || len(own) > 0 {
		return err
	}
	others, _, err := s.latest(ctx, "")
	if len(others) > 0 && others[0].RunID != s.cfg.Run && s.cfg.Run == RunOf(others[0].Principal, s.cfg.Task) {
		s.cfg.Logger.Warn("starting a new run: steps that were finished in an earlier run would be done again; "+
			"to continue that run, restart with --run-id", "run", s.cfg.Run, "earlier_run", others[0].RunID)
	}
	return err
}
