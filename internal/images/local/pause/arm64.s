// The pause program: it reaps orphans, and exits on SIGINT or SIGTERM. See ../pause.go.
	.equ SIGINT, 2
	.equ SIGTERM, 15
	.equ SIGCHLD, 17

	// Block the signals: the kernel discards those that PID 1 neither blocks nor handles.
	mov x9, (1 << (SIGINT-1)) | (1 << (SIGTERM-1))
	movk x9, 1 << (SIGCHLD-1-16), lsl 16
	str x9, [sp, -16]!
	mov x0, 0
	mov x1, sp
	mov x2, 0
	mov x3, 8
	mov x8, 135	// rt_sigprocmask(SIG_BLOCK, set, NULL, 8)
	svc 0
reap:
	mov x0, -1
	mov x1, 0
	mov x2, 1
	mov x3, 0
	mov x8, 260	// wait4(-1, NULL, WNOHANG, NULL)
	svc 0
	cmp x0, 0
	b.gt reap
sleep:
	mov x0, sp
	mov x1, 0
	mov x2, 0
	mov x3, 8
	mov x8, 137	// rt_sigtimedwait(set, NULL, NULL, 8)
	svc 0
	cmp x0, SIGCHLD
	b.eq reap
	tbnz x0, 63, sleep	// EINTR

	mov x0, 0
	mov x8, 93	// exit(0)
	svc 0
