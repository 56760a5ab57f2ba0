//go:build soak

package tiertest

const current = soakTier
