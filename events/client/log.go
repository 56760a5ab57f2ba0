package client

import (
	"context"
	"errors"
	"fmt"

	"github.com/effectd/effectd/events/wire"
)

// LogRead returns consecutive entries of the log exactly as they are stored, including archived
// ones. The log ends where a page is empty. LogRead does not verify the entries. It requires a NATS
// connection as an auditor with access to the log.
func (c *Client) LogRead(ctx context.Context, r wire.LogReadRequest) (wire.LogPage, error) {
	page, err := Call[wire.LogReadRequest, wire.LogPage](ctx, c, wire.LogRead, r)
	if c.conn != nil && errors.Is(err, ErrDenied) {
		err = fmt.Errorf("%w. If this user is an auditor with access to the log, ask the ledger's owner to "+
			"regenerate the configuration of an external NATS server with effectd nats-config", err)
	}
	return page, err
}
