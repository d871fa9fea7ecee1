"""Locks, semaphores, elections, groups and barriers, with leases, fair queues and fencing tokens.

All of them are a name with a queue of waiters. A name has either one exclusive holder (`Lock`), or
any number of *shares*. The kinds differ only in when the first waiter gets a share:

    lock        when there is no exclusive holder
    semaphore   when its permits are free
    election    when there is no other share
    group       immediately
    barrier     when the queue is as long as the barrier has parties, and then all of them do
"""
