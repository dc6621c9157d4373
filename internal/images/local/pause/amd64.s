# The pause program: it reaps orphans, and exits on SIGINT or SIGTERM. See ../pause.go.
	.intel_syntax noprefix
	.equ SIGINT, 2
	.equ SIGTERM, 15
	.equ SIGCHLD, 17

	# Block the signals: the kernel discards those that PID 1 neither blocks nor handles.
	push (1 << (SIGINT-1)) | (1 << (SIGTERM-1)) | (1 << (SIGCHLD-1))
	xor edi, edi
	mov rsi, rsp
	xor edx, edx
	push 8
	pop r10
	mov eax, 14	# rt_sigprocmask(SIG_BLOCK, set, NULL, 8)
	syscall
reap:
	push -1
	pop rdi
	xor esi, esi
	push 1
	pop rdx
	xor r10d, r10d
	mov eax, 61	# wait4(-1, NULL, WNOHANG, NULL)
	syscall
	test eax, eax
	jg reap
sleep:
	mov rdi, rsp
	xor esi, esi
	xor edx, edx
	push 8
	pop r10
	mov eax, 128	# rt_sigtimedwait(set, NULL, NULL, 8)
	syscall
	cmp eax, SIGCHLD
	je reap
	test eax, eax
	js sleep	# EINTR

	xor edi, edi
	mov eax, 60	# exit(0)
	syscall
