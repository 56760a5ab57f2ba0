package doctor

import (
	"context"
	"slices"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/cmd/effectd/internal/datadir"
	"github.com/effectd/effectd/embedded/home"
)

// describeErasing states what it costs to erase protected payloads on external servers. It is no
// warning, because either setting can be the right one.
func describeErasing(ctx context.Context, h *home.Home) []Diagnosis {
	cfg, err := h.LoadConfig()
	if err != nil {
		return nil // checkConfig reports the error
	}
	if h.HoldsFiles() {
		contracts, _ := datadir.Contracts(ctx, h) // checkOperations reports the error
		if !slices.ContainsFunc(contracts, func(c *operation.Contract) bool { return c.Payload == operation.PayloadProtected }) {
			return nil
		}
	}
	const cost = "an external NATS server rewrites a block of up to 8 MiB to erase "
	const advice = "; erasing does not overwrite the disk's sectors, so use encrypted disks"
	if cfg.PayloadOverwrite {
		return []Diagnosis{newOKDiagnosis("erasing", cost+"each protected payload that expires, is shredded or leaves the queue; "+
			"without payload_overwrite in effectd.yaml, expired ones leave its files together with their block"+advice)}
	}
	return []Diagnosis{newOKDiagnosis("erasing", "expired payloads leave the servers' files together with their block, which spans up to a day; "+
		cost+"each protected payload that is shredded or leaves the queue"+advice)}
}
