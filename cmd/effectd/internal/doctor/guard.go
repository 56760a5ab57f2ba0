package doctor

import (
	"context"
	"fmt"
	"slices"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/cmd/effectd/internal/datadir"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/wire"
)

// checkGuardFiles fails for each operation of guard whose version in force logs its whole payload. An owner
// who exposes the arguments of a protected payload has chosen to log them.
func checkGuardFiles(ctx context.Context, h *home.Home, p *policy.Policy, contracts []*operation.Contract) (found []Diagnosis) {
	users, _ := h.Users() // checkUsers reports an error
	if !slices.ContainsFunc(users, func(u events.User) bool { return slices.Contains(u.Operations, string(wire.GuardOperation)) }) {
		return nil
	}
	for _, name := range []events.OperationName{wire.GuardOperation, wire.GuardAllowedOperation} {
		active, _ := datadir.ActiveVersions(ctx, h, name) // checkNode reports an error
		version := slices.Max(append(active, 0))
		isPlain := version == 1 // a guard's operation needs no file
		file, _ := h.OperationFile(name, 0)
		if i := slices.IndexFunc(contracts, func(c *operation.Contract) bool { return c.Name == name && c.Version == version }); i >= 0 {
			file, isPlain = contracts[i].File, contracts[i].Guarded && contracts[i].Payload != operation.PayloadProtected
		}
		if !isPlain {
			continue
		}
		next := "a guard replaces an unedited file when it starts in log format 9"
		if p != nil && p.LineThatReads(name, "arguments") > 0 {
			next = fmt.Sprintf(`%s:%d reads them, so remove that condition, or keep them in "exposes" if they hold no secret`,
				h.PolicyFile(), p.LineThatReads(name, "arguments"))
		}
		found = append(found, newFaultDiagnosis("guard",
			fmt.Sprintf("version %d of %s keeps the arguments of every call in the log for good, including passwords", version, name),
			fmt.Sprintf(`%s; to change %s yourself, set "version: %d" and "payload: protected", remove arguments from "exposes", and run `, next, file, version+1),
			hint.New("policy apply", "")))
	}
	return found
}
