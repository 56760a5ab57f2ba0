package bench

import (
	"context"
	"slices"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
)

// APIResult is the result of [RunAPI].
type APIResult struct {
	Rows []APIRow `json:"rows"`
}

// An APIRow contains the measurements for one concurrency level.
type APIRow struct {
	InFlight      int       `json:"in_flight"`
	HTTPPerS      float64   `json:"http_per_s"` // settled effects per second
	NATSPerS      float64   `json:"nats_per_s"`
	Ratio         float64   `json:"ratio"` // http_per_s divided by nats_per_s
	HTTPSettledMS Quantiles `json:"http_settled_ms"`
	NATSSettledMS Quantiles `json:"nats_settled_ms"`
}

// RunAPI compares the performance of submitting effects through the HTTP API with that of
// submitting them over NATS. It measures the two in alternating rounds (invariant B1).
//
// The last ratios were 1.03, 1.04 and 0.82, with 1, 64 and 512 requests in flight.
func RunAPI(ctx context.Context, o Options) (APIResult, error) {
	return runBench(ctx, o, 0, (*bench).runAPI)
}

func (b *bench) runAPI(ctx context.Context) (APIResult, error) {
	var result APIResult
	for _, n := range b.InFlight {
		var byHTTP, byNATS tally
		err := alternate(func() error { return b.runAPIRound(ctx, true, n, &byHTTP) }, func() error { return b.runAPIRound(ctx, false, n, &byNATS) })
		if err != nil {
			return APIResult{}, err
		}
		row := APIRow{
			InFlight:      n,
			HTTPPerS:      rate(byHTTP.settled.within, byHTTP.settled.elapsed),
			NATSPerS:      rate(byNATS.settled.within, byNATS.settled.elapsed),
			HTTPSettledMS: computeQuantiles(byHTTP.settled.latencies),
			NATSSettledMS: computeQuantiles(byNATS.settled.latencies),
		}
		row.Ratio = roundedRatio(row.HTTPPerS, row.NATSPerS, 3)
		result.Rows = append(result.Rows, row)
	}
	return result, nil
}

func (b *bench) runAPIRound(ctx context.Context, byHTTP bool, n int, sum *tally) error {
	b.reportStep("%d in flight: %s", n, map[bool]string{true: "HTTP", false: "NATS"}[byHTTP])
	return b.withLedger(ctx, &ledgerPipeline{api: anyPort}, func(r *ledgerPipeline) (err error) {
		if byHTTP {
			err = r.switchToHTTP(ctx)
		}
		if err == nil {
			_, err = b.measureSettlement(ctx, r, n, sum)
		}
		return err
	})
}

// issueProducerToken queues a token, which the node records when it starts.
func issueProducerToken(h *home.Home) (string, error) {
	users, err := h.Users()
	if err != nil {
		return "", err
	}
	i := slices.IndexFunc(users, func(u events.User) bool { return u.Principal == producer }) // init has created it
	token, _, err := h.IssueToken(users[i], 0)
	return token, err
}

// switchToHTTP replaces the producer's NATS connections with clients of the HTTP API.
func (lp *ledgerPipeline) switchToHTTP(ctx context.Context) (err error) {
	closeAll(lp.producers)
	lp.producers = nil
	for err == nil && len(lp.producers) < producerConnections {
		var c *client.Client
		if c, err = client.Open(ctx, client.Config{APIURL: lp.ready.APIURL, Token: lp.token}); err == nil {
			lp.producers = append(lp.producers, c)
		}
	}
	return err
}
