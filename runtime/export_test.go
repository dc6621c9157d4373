package runtime

// Waiting returns how many callers wait for the pull of an image.
func (c *Client) Waiting(image string) int {
	c.images.pulls.mu.Lock()
	defer c.images.pulls.mu.Unlock()
	if f, ok := c.images.pulls.active[pullKey{image: image}]; ok {
		return f.waiters
	}
	return 0
}
