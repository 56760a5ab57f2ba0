package events

// Archived records that entries First through Last are stored in a verified archive segment, so
// they may be purged from the stream. Added in log format 3.
type Archived struct {
	// Dir is the archive directory on the node that wrote the segment. Readers use this path unless
	// they are configured with a different one.
	Dir        string `json:"dir"`
	First      uint64 `json:"first"`
	Last       uint64 `json:"last"`
	LastSHA256 Digest `json:"last_sha256"` // digest of entry Last
	// ManifestSHA256 is the digest of the segment's manifest, which commits to the segment and to
	// all earlier manifests.
	ManifestSHA256 Digest `json:"manifest_sha256"`
}

// Type implements [Data].
func (Archived) Type() Type { return TypeArchived }

func (Archived) isData() {}
