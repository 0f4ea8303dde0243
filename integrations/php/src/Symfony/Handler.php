<?php

declare(strict_types=1);

namespace Raftcached\Session\Symfony;

use Raftcached\Session\NativeHandler;
use Raftcached\Session\PageEnd;
use Raftcached\Session\Secret;
use Raftcached\Session\StoreException;
use Symfony\Component\EventDispatcher\EventSubscriberInterface;
use Symfony\Component\HttpKernel\Event\ExceptionEvent;
use Symfony\Component\HttpKernel\Event\ResponseEvent;
use Symfony\Component\HttpKernel\Exception\HttpException;
use Symfony\Component\HttpKernel\KernelEvents;
use Symfony\Contracts\Service\ResetInterface;

/** The service for `framework.session.handler_id`. It needs `autoconfigure` for its events. */
final class Handler extends NativeHandler implements
    \SessionUpdateTimestampHandlerInterface,
    EventSubscriberInterface,
    ResetInterface
{
    public function __construct(string $address = '127.0.0.1:11211')
    {
        parent::__construct(Secret::take($address), 'sf2s');
        // A worker that reboots its kernel must not accumulate handlers and their sockets.
        $reference = \WeakReference::create($this);
        PageEnd::schedule(static function () use ($reference): void {
            $handler = $reference->get();
            if ($handler instanceof self) {
                $handler->settle();
            }
        });
    }

    /**
     * @param string $path
     * @param string $name
     */
    public function open($path, $name): bool
    {
        Secret::take($path);
        if ($this->failureStatus !== null) {
            // A firewall that could not read its token would now remove it from the session.
            throw new StoreException('the session store has already failed during this request');
        }
        return parent::open($path, $name);
    }

    /**
     * @param string $id
     * @param string $data
     */
    public function updateTimestamp($id, $data): bool
    {
        return $this->write($id, $data);
    }

    /** @return array<string, array{string, int}> */
    public static function getSubscribedEvents(): array
    {
        return [
            // Before the firewall, which could redirect to the login form.
            KernelEvents::EXCEPTION => ['onException', 64],
            // After the listener that saves the session and sets its cookie.
            KernelEvents::RESPONSE => ['onResponse', -1001],
        ];
    }

    public function onException(ExceptionEvent $event): void
    {
        $this->settle();
        if ($this->failureStatus !== null) {
            $cause = $event->getThrowable();
            $error = new HttpException($this->failureStatus, $cause->getMessage(), $cause);
            $event->setThrowable($error);
        }
    }

    public function onResponse(ResponseEvent $event): void
    {
        if (!$event->isMainRequest()) {
            return;
        }
        $this->settle();
        $this->filterCookies();
        $response = $event->getResponse();
        if ($this->failureStatus !== null && !$response->isServerError()) {
            $response->setStatusCode(500);
        }
        foreach ($response->headers->getCookies() as $cookie) {
            $name = $cookie->getName();
            if ($name === session_name() && !$this->allowsCookie((string) $cookie->getValue())) {
                $response->headers->removeCookie($name, $cookie->getPath(), $cookie->getDomain());
            }
        }
    }

    protected function hasPrincipal(): bool
    {
        $names = array_keys($_SESSION['_sf2_attributes'] ?? []);
        return preg_grep('/^_security_/', $names) !== []
            || in_array($this->options()->loginKey, $names, true);
    }

    protected function save(string $data, bool $isFinal): void
    {
        $session = $this->session;
        if ($session !== null && empty($_SESSION) && $session->isNew()) {
            // Symfony sends no cookie for an empty session, so nobody could ever read the item.
            $session->discard();
        } else {
            parent::save($data, $isFinal);
        }
    }
}
