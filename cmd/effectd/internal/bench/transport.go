package bench

import (
	"context"
	"errors"
)

// A Transport specifies how effects reach the service.
type Transport struct {
	Service   string `json:"service"`    // "http" or "https"
	KeepAlive bool   `json:"keep_alive"` // whether the operation sets `keep_alive`
}

// plainHTTP is the baseline of [RunTransport]: no TLS, and a new connection for each effect.
var plainHTTP = Transport{Service: "http"}

// TransportResult is the result of [RunTransport].
type TransportResult struct {
	Transport
	Rows []TransportRow `json:"rows"`
}

// A TransportRow contains the measurements for one concurrency level.
type TransportRow struct {
	InFlight    int     `json:"in_flight"`
	EffectsPerS float64 `json:"effects_per_s"`
	// PlainHTTPPerS is the baseline throughput, with a new connection for each effect.
	PlainHTTPPerS float64   `json:"plain_http_per_s"`
	Ratio         float64   `json:"ratio"` // effects_per_s divided by plain_http_per_s
	SettledMS     Quantiles `json:"settled_ms"`
	// ConnectionsPerEffect and FullHandshakesPerEffect are the average numbers of new connections
	// and full TLS handshakes per effect, as counted by the web server.
	ConnectionsPerEffect    float64 `json:"connections_per_effect"`
	FullHandshakesPerEffect float64 `json:"full_handshakes_per_effect"`
}

// RunTransport measures a node that sends its effects to a local web server over the given
// transport. As a baseline, it also measures a node that uses plain HTTP. The two are measured in
// alternating rounds (invariant B1).
func RunTransport(ctx context.Context, o Options, t Transport) (TransportResult, error) {
	if t.Service != "http" && t.Service != "https" {
		return TransportResult{}, errors.New("the service must be \"http\" or \"https\"")
	}
	return runBench(ctx, o, 0, func(b *bench, ctx context.Context) (TransportResult, error) { return b.runTransport(ctx, t) })
}

func (b *bench) runTransport(ctx context.Context, t Transport) (TransportResult, error) {
	result := TransportResult{Transport: t}
	for _, n := range b.InFlight {
		var measured, plain transportTally
		err := alternate(func() error { return b.runTransportRound(ctx, t, n, &measured) },
			func() error { return b.runTransportRound(ctx, plainHTTP, n, &plain) })
		if err != nil {
			return TransportResult{}, err
		}
		effects := float64(measured.settled.all)
		row := TransportRow{
			InFlight:                n,
			EffectsPerS:             rate(measured.settled.within, measured.settled.elapsed),
			PlainHTTPPerS:           rate(plain.settled.within, plain.settled.elapsed),
			SettledMS:               computeQuantiles(measured.settled.latencies),
			ConnectionsPerEffect:    roundedRatio(float64(measured.connections), effects, 3),
			FullHandshakesPerEffect: roundedRatio(float64(measured.fullHandshakes), effects, 3),
		}
		row.Ratio = roundedRatio(row.EffectsPerS, row.PlainHTTPPerS, 3)
		result.Rows = append(result.Rows, row)
	}
	return result, nil
}

// A transportTally extends a tally with the web server's counters.
type transportTally struct {
	tally
	connections, fullHandshakes int64
}

func (b *bench) runTransportRound(ctx context.Context, t Transport, n int, sum *transportTally) error {
	b.reportStep("measuring with %d effects in flight over %s (keep-alive: %t)", n, t.Service, t.KeepAlive)
	return b.withLedger(ctx, &ledgerPipeline{service: webService{Transport: t}}, func(r *ledgerPipeline) error {
		_, err := b.measureSettlement(ctx, r, n, &sum.tally)
		sum.connections += r.service.connections.Load()
		sum.fullHandshakes += r.service.fullHandshakes.Load()
		return err
	})
}
