package intake

import (
	"cmp"
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog/beside"
	"github.com/effectd/effectd/events/wire"
)

const (
	defaultPageSize = 50
	maxPageSize     = 500
	// maximum number of messages scanned for one page, including messages of other tenants
	maxScannedPerPage = 4096
)

// Read returns a page of a tenant's denials, newest first. A short or empty page does not mean that
// there are no more denials, so callers must check whether the page has a cursor.
func (d *Denials) Read(ctx context.Context, t events.Tenant, r wire.DenialListRequest) (wire.List[wire.Denial], error) {
	page := wire.List[wire.Denial]{Items: []wire.Denial{}}
	if off := d.Off(); off != "" {
		return page, errors.New(off)
	}
	stream, err := d.js.Stream(ctx, wire.DenialStream)
	if err != nil {
		return page, err
	}
	kept := stream.CachedInfo().State
	if kept.Msgs < kept.LastSeq {
		page.MayOmit = append(page.MayOmit, wire.OmitsDiscarded)
	}
	seq := kept.LastSeq
	if before, err := strconv.ParseUint(r.Cursor, 10, 63); err == nil {
		seq = min(seq, max(before, 1)-1)
	}
	limit := min(max(r.Limit, 0), maxPageSize)
	limit = cmp.Or(limit, defaultPageSize)
	for scanned := 0; seq >= max(kept.FirstSeq, 1); seq-- {
		scanned++
		if scanned > maxScannedPerPage || int64(len(page.Items)) == limit {
			page.Cursor, page.MayOmit = strconv.FormatUint(seq+1, 10), append(page.MayOmit, wire.OmitsUnscanned)
			break
		}
		m, err := beside.AtLeader(ctx, d.js, wire.DenialStream, beside.Request{Seq: seq})
		if errors.Is(err, jetstream.ErrMsgNotFound) {
			continue
		}
		if err != nil {
			return page, err
		}
		if !strings.HasPrefix(m.Subject, wire.DeniedPrefix+string(t)+".") {
			continue
		}
		var n wire.Denial
		if err := json.Unmarshal(m.Data, &n); err != nil {
			return page, fmt.Errorf("denial %d: %w", seq, err)
		}
		page.Items = append(page.Items, n)
	}
	return page, nil
}
