<?php

declare(strict_types=1);

namespace Raftcached\Session\Laravel;

use Illuminate\Contracts\Debug\ExceptionHandler;
use Illuminate\Contracts\Session\Session;
use Illuminate\Http\Request;
use Raftcached\Session\StoreException;
use Raftcached\Session\UndecodableException;
use Symfony\Component\HttpFoundation\Response;
use Symfony\Component\HttpKernel\Exception\HttpException;

/** Laravel's middleware, with the status and the cookie that the store's outcome calls for. */
class StartSession extends \Illuminate\Session\Middleware\StartSession
{
    /**
     * @param Request $request
     * @return mixed
     */
    public function handle($request, \Closure $next)
    {
        $handler = $this->ourHandler();
        if ($handler === null || $handler->isInPage()) {
            return parent::handle($request, $next);
        }
        $store = $this->manager->driver();
        $cookie = $request->cookies->get($store->getName());
        $handler->begin($store, is_string($cookie) ? $cookie : null);
        try {
            $response = parent::handle($request, $next);
        } catch (StoreException $error) {
            return $this->renderFailure($request, $handler, $error);
        } finally {
            $handler->end();
        }
        if ($handler->hasEnded()) {
            // The browser may meanwhile have the cookies of a newer login.
            self::withdrawCookies($response, $store->getName(), 'XSRF-TOKEN');
        }
        return $response;
    }

    /**
     * @param Session $session
     * @return Session
     */
    protected function startSession(Request $request, $session)
    {
        $session = parent::startSession($request, $session);
        $handler = $this->ourHandler();
        // Laravel silently replaces undecodable data by a token. A saved session also has `_flash`.
        if ($handler && $handler->wasFound() && array_keys($session->all()) === ['_token']) {
            $error = new UndecodableException('Laravel cannot decrypt or unserialise it');
            $handler->leaveUndecodable($session, $error);
        }
        return $session;
    }

    /**
     * Keeps the locks of `block()` beside the sessions, unless `block_store` names a cache.
     *
     * @param string|null $driver
     * @return mixed
     */
    protected function cache($driver)
    {
        return ($driver ? null : $this->ourHandler()) ?? parent::cache($driver);
    }

    private function ourHandler(): ?Handler
    {
        $handler = $this->sessionConfigured() ? $this->manager->driver()->getHandler() : null;
        return $handler instanceof Handler ? $handler : null;
    }

    private function renderFailure(Request $request, Handler $handler, \Throwable $cause): Response
    {
        /** @var ExceptionHandler $errors */
        $errors = app(ExceptionHandler::class);
        $errors->report($cause);
        // Error pages show the message of an HttpException to the visitor.
        $status = $handler->hasStarted() ? 500 : 503;
        $error = new HttpException($status, Response::$statusTexts[$status], $cause);
        $response = $errors->render($request, $error);
        if ($handler->hasStoredNewId()) {
            // The old ID may be gone.
            $this->addCookieToResponse($response, $this->manager->driver());
        }
        return $response;
    }

    private static function withdrawCookies(Response $response, string ...$names): void
    {
        foreach ($response->headers->getCookies() as $cookie) {
            $name = $cookie->getName();
            if (in_array($name, $names, true)) {
                $response->headers->removeCookie($name, $cookie->getPath(), $cookie->getDomain());
            }
        }
    }
}
