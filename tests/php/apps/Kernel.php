<?php

namespace App;

use Symfony\Bundle\FrameworkBundle\FrameworkBundle;
use Symfony\Bundle\FrameworkBundle\Kernel\MicroKernelTrait;
use Symfony\Component\DependencyInjection\Loader\Configurator\ContainerConfigurator;
use Symfony\Component\HttpFoundation\Request;
use Symfony\Component\HttpFoundation\Response;
use Symfony\Component\Routing\Loader\Configurator\RoutingConfigurator;

/** The shop on Symfony, configured by the YAML files beside it. */
final class Kernel extends \Symfony\Component\HttpKernel\Kernel
{
    use MicroKernelTrait;

    public function registerBundles(): iterable
    {
        yield new FrameworkBundle();
        if (is_file(__DIR__ . '/security.yaml')) {
            yield new \Symfony\Bundle\SecurityBundle\SecurityBundle();
        }
    }

    public function page(Request $request): Response
    {
        $session = $request->getSession();
        return Shop::response([
            'get' => fn ($name) => $session->get($name),
            'set' => fn ($name, $value) => $session->set($name, $value),
            'rotate' => fn () => $session->migrate(true),
            'copy' => fn () => $session->migrate(),
            'logout' => fn () => $session->invalidate(),
            'flash' => fn ($text) => $session->getFlashBag()->add('note', $text),
            'flashed' => fn () => $session->getFlashBag()->get('note')[0] ?? null,
            'close' => fn () => $session->save(),
            'start' => fn () => $session->start(),
        ], $request->query->get('do', ''));
    }

    public function plain(): Response
    {
        return new Response();
    }

    protected function configureContainer(ContainerConfigurator $container): void
    {
        $container->extension('framework', [
            'secret' => 'test',
            'session' => ['storage_factory_id' => 'session.storage.factory.native'],
        ]);
        if (self::MAJOR_VERSION < 6 && is_file(__DIR__ . '/security.yaml')) {
            $container->extension('security', ['enable_authenticator_manager' => true]);
        }
        $container->import('*.yaml');
    }

    protected function configureRoutes(RoutingConfigurator $routes): void
    {
        $routes->add('page', '/')->controller('kernel::page');
        $routes->add('plain', '/plain')->controller('kernel::plain');
        $routes->add('login', '/login');
        $routes->add('logout', '/logout');
    }
}
