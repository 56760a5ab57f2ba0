//go:build !system && !soak

package tiertest

const currentTier = defaultTier
