package bench

import (
	"math"
	"slices"
	"time"
)

// Result contains the measurements of a benchmark (docs/reference/commands.md).
type Result struct {
	// RawPublishPerS is the number of 1 KiB messages per second that can be durably published one
	// at a time. Each publish specifies the stream's expected last sequence number.
	RawPublishPerS float64 `json:"raw_publish_per_s"`
	Rows           []Row   `json:"rows"`
}

// A Row contains the measurements for one concurrency level.
type Row struct {
	InFlight             int       `json:"in_flight"`
	EffectsPerS          float64   `json:"effects_per_s"` // settled effects per second
	BarePerS             float64   `json:"bare_per_s"`
	Ratio                float64   `json:"ratio"` // effects_per_s divided by bare_per_s
	AdmittedMS           Quantiles `json:"admitted_ms"`
	SettledMS            Quantiles `json:"settled_ms"`
	EntriesPerEffect     float64   `json:"entries_per_effect"`
	BareEntriesPerEffect float64   `json:"bare_entries_per_effect"`
	LogBytesPerEffect    float64   `json:"log_bytes_per_effect"`
}

// Quantiles holds percentiles of the latency from a request to its reply, in milliseconds.
type Quantiles struct {
	P50 float64 `json:"p50"`
	P99 float64 `json:"p99"`
}

// computeQuantiles computes exact nearest-rank quantiles. It sorts latencies in place.
func computeQuantiles(latencies []time.Duration) Quantiles {
	if len(latencies) == 0 {
		return Quantiles{}
	}
	slices.Sort(latencies)
	at := func(q float64) float64 {
		rank := int(math.Ceil(q * float64(len(latencies))))
		return roundToDigits(latencies[rank-1].Seconds()*1000, 3)
	}
	return Quantiles{P50: at(0.50), P99: at(0.99)}
}

// rate returns n per second, or 0 if no time has elapsed.
func rate(n int, elapsed time.Duration) float64 {
	if elapsed <= 0 {
		return 0
	}
	return roundToDigits(float64(n)/elapsed.Seconds(), 1)
}

func roundedRatio(a, b float64, digits int) float64 {
	if b == 0 {
		return 0
	}
	return roundToDigits(a/b, digits)
}

func roundToDigits(v float64, digits int) float64 {
	scale := math.Pow10(digits)
	return math.Round(v*scale) / scale
}
