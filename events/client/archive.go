package client

import (
	"context"

	"github.com/effectd/effectd/events/wire"
)

// ArchiveRun moves old entries from the stream to the archive. Each call works for only a few
// seconds, so repeat the call while the reply has More set.
func (c *Client) ArchiveRun(ctx context.Context, r wire.ArchiveRunRequest) (wire.Archive, error) {
	return Call[wire.ArchiveRunRequest, wire.Archive](ctx, c, wire.ArchiveRun, r)
}

// ArchiveStatus returns the status of the archive.
func (c *Client) ArchiveStatus(ctx context.Context) (wire.Archive, error) {
	return Call[wire.EmptyRequest, wire.Archive](ctx, c, wire.ArchiveStatus, wire.EmptyRequest{})
}
