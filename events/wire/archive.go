package wire

import "github.com/effectd/effectd/events"

// ArchiveRunRequest asks the ledger to archive entries immediately.
type ArchiveRunRequest struct {
	// KeepMS is the minimum age of the entries to archive. It defaults to the archive.keep setting.
	KeepMS *int64 `json:"keep_ms,omitzero"`
}

// MaxKeepMS is the maximum value of [ArchiveRunRequest.KeepMS], which is 100 years.
const MaxKeepMS = 100 * 365 * 24 * 3600 * 1000

func (r *ArchiveRunRequest) check() *Error {
	if r.KeepMS != nil && (*r.KeepMS < 0 || *r.KeepMS > MaxKeepMS) {
		return FieldError(InvalidRequest, "keep_ms", "must be between 0 and 100 years")
	}
	return nil
}

// Archive is the reply to archive.status and archive.run.
type Archive struct {
	// Enabled is set if archiving is configured on the node and the stream allows purges.
	Enabled bool   `json:"enabled"`
	Dir     string `json:"dir,omitzero"`
	KeepMS  int64  `json:"keep_ms"`
	// Reason explains why entries are not being removed from the stream, or identifies an archive
	// segment that is damaged.
	Reason   string `json:"reason,omitzero"`
	Segments int64  `json:"segments"`
	Bytes    int64  `json:"bytes"`    // size of the segments and their manifests
	Archived uint64 `json:"archived"` // sequence number of the last archived entry, or 0
	// FirstSeq, LastSeq and StreamBytes describe the entries that are in the stream.
	FirstSeq    uint64 `json:"first_seq"`
	LastSeq     uint64 `json:"last_seq"`
	StreamBytes int64  `json:"stream_bytes"`
	// Removed is the number of entries that this run removed from the stream.
	Removed uint64 `json:"removed,omitzero"`
	// More is set if the run reached its time limit before it had finished. The caller should then
	// repeat the request.
	More     bool            `json:"more,omitzero"`
	Position events.Position `json:"position"`
	// Damaged is set if the reason is a missing or altered file, which a copy of the archive can replace.
	Damaged bool `json:"damaged,omitzero"`
}

// CauseArchive is the cause of an [Error] if the archive cannot be read or written. It stops
// no node, so it is never the cause in a verdict.
const CauseArchive Cause = "archive"
