//go:build soak

package tiertest

const currentTier = soakTier
