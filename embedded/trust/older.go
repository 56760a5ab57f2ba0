package trust

import (
	"context"
	"fmt"
	"strings"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/embedded/internal/leadership"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events"
)

// OlderNodes are the running nodes of earlier releases that keep this version from switching a shared
// log to a format that it writes. The zero value means that there are none.
type OlderNodes struct {
	Names  []string
	Format int // the log's format
}

// FindOlderNodes returns at once if this version writes the format, and otherwise takes about two seconds.
func FindOlderNodes(ctx context.Context, conn *nats.Conn, id events.LedgerID, format int) (OlderNodes, error) {
	if format >= events.OldestWrittenLogFormat {
		return OlderNodes{}, nil
	}
	names, err := leadership.FindOlderNodes(ctx, leadership.NATS(conn), leadership.Identity{LedgerID: id, Program: site.Program})
	return OlderNodes{names, format}, err
}

// Err returns nil if there are no such nodes, and otherwise an error with the next step.
func (o OlderNodes) Err() error {
	if len(o.Names) == 0 {
		return nil
	}
	return fmt.Errorf("an older version of effectd is running (%s), and the log is in format %d, which this version reads but does not write; "+
		"stop all nodes of older versions, or run effectd ledger upgrade while they all run 0.8.0 to 0.10.0", strings.Join(o.Names, ", "), o.Format)
}
