package client

import (
	"context"

	"github.com/effectd/effectd/events/wire"
)

// Report returns one page of a spending report. Use [wire.ReadWholeReport] to read all pages.
func (c *Client) Report(ctx context.Context, r wire.ReportRequest) (wire.Report, error) {
	return Call[wire.ReportRequest, wire.Report](ctx, c, wire.LedgerReport, r)
}
