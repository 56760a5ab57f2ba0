package offline

import (
	"context"
	"fmt"
	"strings"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate/ledger/intake"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/site"
)

// newQueueShare is the `queued_per_principal` of a new ledger.
const newQueueShare = 20_000

// withNewQueueShare sets `queued_per_principal` in the text of a generated effectd.yaml.
func withNewQueueShare(settings string) string {
	return strings.Replace(settings, "# queued_per_principal:", fmt.Sprint("queued_per_principal: ", newQueueShare), 1)
}

// newIntakeConfig configures the streams of a new ledger, whose owner may have written effectd.yaml. A
// queue that the owner has made smaller keeps its computed share, so that one producer cannot fill it.
func newIntakeConfig(cfg home.Config, replicas int) intake.Config {
	c := site.IntakeConfig(cfg, replicas)
	if c.QueuedPerPrincipal == 0 && cfg.RequestBytes >= (home.Config{}).WithDefaults().RequestBytes {
		c.QueuedPerPrincipal = max(newQueueShare, c.RequestStream().MaxMsgsPerSubject)
	}
	return c
}

// restoreQueueShare gives a recreated queue the share with which its ledger began, which the settings
// may not have. Ledgers have begun with [newQueueShare] since log format 8.
func (rec *recovery) restoreQueueShare(ctx context.Context, js jetstream.JetStream, queue jetstream.StreamConfig) error {
	share := newIntakeConfig(rec.node.dir.Config, queue.Replicas).QueuedPerPrincipal
	if rec.audit.State().Head().CreatedIn < 8 || share <= queue.MaxMsgsPerSubject {
		return nil
	}
	queue.MaxMsgsPerSubject = share
	return site.DiscardResult(js.UpdateStream(ctx, queue))
}
