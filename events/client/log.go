package client

import (
	"context"

	"github.com/effectd/effectd/events/wire"
)

// LogRead returns consecutive entries of the log exactly as they are stored, including archived
// ones. The log ends where a page is empty. LogRead does not verify the entries. It requires a NATS
// connection as an auditor with access to the log.
func (c *Client) LogRead(ctx context.Context, r wire.LogReadRequest) (wire.LogPage, error) {
	return Call[wire.LogReadRequest, wire.LogPage](ctx, c, wire.LogRead, r)
}
