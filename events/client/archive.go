package client

import (
	"context"

	"github.com/effectd/effectd/events/wire"
)

// ArchiveRun moves old entries from the stream to the archive. The server spends only a few seconds
// on each call, so keep calling ArchiveRun until the reply's More field is false.
func (c *Client) ArchiveRun(ctx context.Context, r wire.ArchiveRunRequest) (wire.Archive, error) {
	return Call[wire.ArchiveRunRequest, wire.Archive](ctx, c, wire.ArchiveRun, r)
}

// ArchiveStatus returns the status of the archive.
func (c *Client) ArchiveStatus(ctx context.Context) (wire.Archive, error) {
	return Call[wire.EmptyRequest, wire.Archive](ctx, c, wire.ArchiveStatus, wire.EmptyRequest{})
}
