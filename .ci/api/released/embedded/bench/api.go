package bench

import (
	context "context"
	time "time"
)

type APIResult struct {
	Rows []APIRow `json:"rows"`
}

type APIRow struct {
	InFlight      int       `json:"in_flight"`
	HTTPPerS      float64   `json:"http_per_s"`
	NATSPerS      float64   `json:"nats_per_s"`
	Ratio         float64   `json:"ratio"`
	HTTPSettledMS Quantiles `json:"http_settled_ms"`
	NATSSettledMS Quantiles `json:"nats_settled_ms"`
}

type ArchiveGrowth struct {
	InFlight              int     `json:"in_flight"`
	Tenths                []Tenth `json:"tenths"`
	EffectsPerS           float64 `json:"effects_per_s"`
	UnarchivedPerS        float64 `json:"unarchived_per_s"`
	Ratio                 float64 `json:"ratio"`
	MaxStreamBytes        int64   `json:"max_stream_bytes"`
	ArchiveBytesPerEffect float64 `json:"archive_bytes_per_effect"`
	OtherBytesPerEffect   float64 `json:"other_bytes_per_effect"`
	PeakResidentBytes     int64   `json:"peak_resident_bytes"`
	FirstStartMS          float64 `json:"first_start_ms"`
	StartMS               float64 `json:"start_ms"`
	VerifyMS              float64 `json:"verify_ms"`
}

type Controls struct {
	Effects  int         `json:"effects"`
	InFlight int         `json:"in_flight"`
	Ratio    float64     `json:"ratio"`
	With     ControlsRun `json:"with_controls"`
	Without  ControlsRun `json:"without_controls"`
}

type ControlsRun struct {
	EffectsPerS       float64   `json:"effects_per_s"`
	SettledMS         Quantiles `json:"settled_ms"`
	PeakResidentBytes int64     `json:"peak_resident_bytes"`
}

func Grow(ctx context.Context, o GrowthOptions) (result Growth, err error)                { panic(0) }
func GrowArchived(ctx context.Context, o GrowthOptions) (result ArchiveGrowth, err error) { panic(0) }

type Growth struct {
	InFlight          int     `json:"in_flight"`
	Tenths            []Tenth `json:"tenths"`
	FreshPerS         float64 `json:"fresh_per_s"`
	PeakResidentBytes int64   `json:"peak_resident_bytes"`
	LogBytesPerEffect float64 `json:"log_bytes_per_effect"`
	StartMS           float64 `json:"start_ms"`
	BareStartMS       float64 `json:"bare_start_ms"`
	VerifyMS          float64 `json:"verify_ms"`
}

type GrowthOptions struct {
	Effects     int
	InFlight    int
	Program     string
	Dir         string
	Compression string
	Progress    func(step string, done int, total int)
}

const MaxInFlight = 4096

type Options struct {
	InFlight []int
	Duration time.Duration
	WarmUp   time.Duration
	Dir      string
	Progress func(step string, done int, total int)
	_        []int
}

func (Options) Validate() error { panic(0) }

type Quantiles struct {
	P50 float64 `json:"p50"`
	P99 float64 `json:"p99"`
}

type QueueResult struct {
	RawPublishPerS float64    `json:"raw_publish_per_s"`
	Rows           []QueueRow `json:"rows"`
	LoneQueuedMS   Quantiles  `json:"lone_queued_ms"`
	LoneDirectMS   Quantiles  `json:"lone_direct_ms"`
}

type QueueRow struct {
	InFlight         int     `json:"in_flight"`
	QueuedPerS       float64 `json:"queued_per_s"`
	DirectPerS       float64 `json:"direct_per_s"`
	Ratio            float64 `json:"ratio"`
	RawRatio         float64 `json:"raw_ratio"`
	EntriesPerEffect float64 `json:"entries_per_effect"`
}

type Result struct {
	RawPublishPerS float64 `json:"raw_publish_per_s"`
	Rows           []Row   `json:"rows"`
}

type Row struct {
	InFlight             int       `json:"in_flight"`
	EffectsPerS          float64   `json:"effects_per_s"`
	BarePerS             float64   `json:"bare_per_s"`
	Ratio                float64   `json:"ratio"`
	AdmittedMS           Quantiles `json:"admitted_ms"`
	SettledMS            Quantiles `json:"settled_ms"`
	EntriesPerEffect     float64   `json:"entries_per_effect"`
	BareEntriesPerEffect float64   `json:"bare_entries_per_effect"`
	LogBytesPerEffect    float64   `json:"log_bytes_per_effect"`
}

func Run(ctx context.Context, o Options) (Result, error)                                { panic(0) }
func RunAPI(ctx context.Context, o Options) (APIResult, error)                          { panic(0) }
func RunControls(ctx context.Context, o GrowthOptions) (result Controls, err error)     { panic(0) }
func RunQueue(ctx context.Context, o Options) (QueueResult, error)                      { panic(0) }
func RunTransport(ctx context.Context, o Options, t Transport) (TransportResult, error) { panic(0) }

type Tenth struct {
	Effects       int       `json:"effects"`
	EffectsPerS   float64   `json:"effects_per_s"`
	SettledMS     Quantiles `json:"settled_ms"`
	ResidentBytes int64     `json:"resident_bytes"`
	DiskBytes     int64     `json:"disk_bytes"`
}

type Transport struct {
	Service   string `json:"service"`
	KeepAlive bool   `json:"keep_alive"`
}

type TransportResult struct {
	Transport
	Rows []TransportRow `json:"rows"`
}

type TransportRow struct {
	InFlight                int       `json:"in_flight"`
	EffectsPerS             float64   `json:"effects_per_s"`
	PlainHTTPPerS           float64   `json:"plain_http_per_s"`
	Ratio                   float64   `json:"ratio"`
	SettledMS               Quantiles `json:"settled_ms"`
	ConnectionsPerEffect    float64   `json:"connections_per_effect"`
	FullHandshakesPerEffect float64   `json:"full_handshakes_per_effect"`
}
